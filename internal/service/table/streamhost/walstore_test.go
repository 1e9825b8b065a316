package streamhost

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/stream"
	streamcatalog "github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/mem"
)

// twoStores is a cluster with a data store and a WAL store, in a bubble.
type twoStores struct {
	*testing.T
	storage   *metatest.Memory
	data, wal *mem.Bucket
}

func withTwoStores(t *testing.T, test func(twoStores)) {
	synctest.Test(t, func(t *testing.T) {
		test(twoStores{T: t, storage: metatest.NewMemory("c"), data: mem.NewBucket(time.Now), wal: mem.NewBucket(time.Now)})
	})
}

// start starts a node without an engine. Its way leads to the WAL store if it has one, and otherwise to the data store.
func (c twoStores) start(id int32, hasWALStore bool) clusterNode {
	l, err := meta.Open(c.Context(), c.storage.Join(), meta.Options{Node: id})
	require.NoError(c, err)
	m, err := meta.Join(c.Context(), l, meta.MemberOptions{Node: id, Announce: true})
	require.NoError(c, err)
	require.NoError(c, m.RaiseLevel(c.Context(), meta.LevelCluster))
	require.NoError(c, m.Upgrade(c.Context()))
	n := clusterNode{way: faultstore.New(c.data.Open(), nil)}
	data := n.way
	o := streamOptions{open: func(context.Context) (objstore.Store, error) { return data, nil }, config: stream.DefaultConfig()}
	if hasWALStore {
		n.way = faultstore.New(c.wal.Open(), nil)
		o.walURL = "s3://fast"
		o.openWAL = func(context.Context) (objstore.Store, error) { return n.way, nil }
	}
	n.streamNode = &streamNode{log: l, Host: newStreams(l, m, o)}
	c.Cleanup(func() {
		if !n.killed {
			n.kill(c.T, n.way)
		}
	})
	return n
}

func (c twoStores) run(id int32, hasWALStore bool) clusterNode {
	n := c.start(id, hasWALStore)
	n.written = write(c.T, c.engine(n))
	return n
}

func (c twoStores) engine(n clusterNode) *stream.Engine {
	e, err := n.Engine(c.Context())
	require.NoError(c, err)
	return e
}

func (n clusterNode) uploaded(id streamcatalog.StreamID) int64 {
	row, _ := n.log.View().Stream(id)
	return row.End
}

func TestANodeThatAloneLosesTheWALStoreIsTakenOver(t *testing.T) {
	withTwoStores(t, func(c twoStores) {
		other, cut := c.run(0, true), c.run(1, true)
		cut.way.SetInjector(faultstore.Always(faultstore.Fault{Err: objstore.ErrTransient}))
		pass(40 * time.Second)
		require.True(c, cut.report().Withdrawn)
		require.EqualValues(c, 3, other.uploaded(cut.written))
		cut.way.SetInjector(nil)
		pass(10 * time.Second)
		require.NoError(c, cut.Health())
		write(c.T, c.engine(cut))
	})
}

func TestAnEmptiedWALStoreIsNotTakenForAnEmptyWAL(t *testing.T) {
	withTwoStores(t, func(c twoStores) {
		survivor, dead := c.run(0, true), c.run(1, true)
		dead.kill(c.T, dead.way)
		for o, err := range objstore.Objects(c.Context(), survivor.way.List, "") {
			require.NoError(c, err)
			require.NoError(c, survivor.way.Delete(c.Context(), o.Key))
		}
		require.ErrorIs(c, c.engine(survivor).Failover(c.Context(), 1), ErrWALStore)
		pass(30 * time.Second)
		require.GreaterOrEqual(c, survivor.logOf(1), int64(0))
		require.Contains(c, survivor.Warnings()[0], "s3://fast")
		for _, hasWALStore := range []bool{true, false} {
			n := c.start(1, hasWALStore)
			_, err := n.Engine(c.Context())
			require.ErrorIs(c, err, ErrWALStore)
			n.stop(c.T)
		}
	})
}

func TestANodeWhoseWALStoreIsEmptiedUploadsItsRowsAndTakesNoMore(t *testing.T) {
	withTwoStores(t, func(c twoStores) {
		n := c.run(0, true)
		running := c.engine(n)
		for o, err := range objstore.Objects(c.Context(), n.way.List, "") {
			require.NoError(c, err)
			require.NoError(c, n.way.Delete(c.Context(), o.Key))
		}
		pass(10 * time.Second)
		require.Error(c, running.Err())
		require.EqualValues(c, 3, n.uploaded(n.written))
		_, err := n.Engine(c.Context())
		require.ErrorIs(c, err, ErrWALStore)
	})
}

func TestAClusterAttachesAWALStoreOnceEveryWALInTheDataStoreIsRecovered(t *testing.T) {
	withTwoStores(t, func(c twoStores) {
		before := []clusterNode{c.run(0, false), c.run(1, false), c.run(2, false)}
		before[0].kill(c.T, before[0].way)
		first := c.start(0, true)
		_, err := first.Engine(c.Context())
		require.ErrorContains(c, err, "while the process with the id 1 has its write-ahead log in the data store")
		_, err = first.log.Do(c.Context(), ResetWALRecord(WALRecord{}))
		require.ErrorIs(c, err, meta.StreamNotClosed, "the metadata refuses it too")

		before[1].kill(c.T, before[1].way)
		before[2].kill(c.T, before[2].way) // it does not come back
		second := c.start(1, true)
		first.watch()
		second.watch()
		pass(2 * time.Minute)
		write(c.T, c.engine(first))
		write(c.T, c.engine(second))
		for _, n := range before {
			require.EqualValues(c, 3, first.uploaded(n.written))
		}
		record, err := ReadWALRecord(c.Context(), c.data.Open())
		require.NoError(c, err)
		require.NoError(c, record.Check(c.Context(), c.wal.Open()))
	})
}

func TestANodeThatSleptThroughAMoveDoesNotRecoverAWALFromTheFormerStore(t *testing.T) {
	withTwoStores(t, func(c twoStores) {
		sleeper, mover := c.run(0, false), c.start(1, true)
		sleeper.loops.end()
		require.NoError(c, mover.openStore(c.Context()))
		require.NoError(c, mover.log.CatchUp(c.Context()))
		require.NoError(c, mover.checkBucket(c.Context()))
		require.NoError(c, mover.closeWALs(c.Context(), mover.placeOf(WALRecord{}), []streamcatalog.NodeID{0}))
		written := write(c.T, c.engine(mover))
		mover.kill(c.T, mover.way)

		require.NoError(c, sleeper.log.CatchUp(c.Context()))
		require.ErrorIs(c, sleeper.engine.Failover(c.Context(), 1), errWALMoved)
		next := c.start(1, true)
		c.engine(next)
		require.EqualValues(c, 3, next.uploaded(written))
	})
}

func TestNoWALOpensUnderARecordThatHasChangedSinceItWasRead(t *testing.T) {
	withTwoStores(t, func(c twoStores) {
		late := c.start(0, false)
		catalog := engineCatalog{Catalog: meta.NewCatalog(late.log), host: late.Host}
		c.run(1, true)
		node := streamcatalog.Node{ID: 0, Epoch: late.member.Epoch()}
		require.ErrorIs(c, catalog.OpenWAL(c.Context(), node, 0), errWALMoved)
	})
}

func TestAnAppendWaitsUntilTheCatalogHasTheOpeningOfItsStream(t *testing.T) {
	withTwoStores(t, func(c twoStores) {
		n := c.start(0, true)
		n.loops.end() // nothing is saved in the background
		engine := c.engine(n)
		id, err := engine.CreateStreams(c.Context(), 1)
		require.NoError(c, err)
		require.NoError(c, n.SaveCatalog(c.Context()))
		opened, err := engine.OpenStream(c.Context(), id, 1)
		require.NoError(c, err)
		pass(time.Second)
		_, err = opened.Append(c.Context(), 1, []byte("row"))
		require.NoError(c, err)
		saved, _ := n.SavedCatalog().Stream(id)
		require.True(c, saved.Opened, "a recovery from the catalog would drop the row")
	})
}
