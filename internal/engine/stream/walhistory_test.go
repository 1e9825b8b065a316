package stream_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/stream"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog/catalogtest"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/internal/testing/storehistory"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/mem"
)

// historyCluster has a store that scans a little more than the WAL's start may lag.
type historyCluster struct {
	*testing.T
	catalog *catalogtest.Memory
	history *storehistory.Store
	store   *faultstore.Store
}

func inHistoryCluster(t *testing.T, test func(historyCluster)) {
	synctest.Test(t, func(t *testing.T) {
		history := storehistory.New(mem.New(), 1100)
		test(historyCluster{T: t, catalog: catalogtest.NewMemory(time.Now), history: history, store: faultstore.New(history, nil)})
	})
}

func (c historyCluster) options(node catalog.NodeID, isOrdered bool) stream.Options {
	config := stream.DefaultConfig()
	config.UploadInterval = 10 * time.Second
	return stream.Options{
		Catalog: c.catalog, Node: node, Cluster: "c", WAL: c.store, Data: c.store, Proof: time.Now, OrderedWAL: isOrdered, Config: config,
	}
}

func (c historyCluster) open(node catalog.NodeID, isOrdered bool) *stream.Engine {
	e, err := stream.Open(c.Context(), c.options(node, isOrdered))
	require.NoError(c, err)
	c.Cleanup(func() { crash(e) })
	return e
}

func crash(e *stream.Engine) {
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	_ = e.Close(ended)
}

// write appends so many records to a new stream, each in a WAL object of its own.
func (c historyCluster) write(e *stream.Engine, records int) catalog.StreamID {
	id, err := e.CreateStreams(c.Context(), 1)
	require.NoError(c, err)
	s, err := e.OpenStream(c.Context(), id, 1)
	require.NoError(c, err)
	for range records {
		_, err := s.Append(c.Context(), 1, []byte("x"))
		require.NoError(c, err)
	}
	return id
}

func (c historyCluster) requireCommitted(id catalog.StreamID, records int) {
	row, _ := c.catalog.View().Stream(id)
	require.EqualValues(c, records, row.End)
}

func (c historyCluster) walObjects() []objstore.Info {
	objects, err := objstore.ListAll(c.Context(), c.history.List, format.WALPrefix{Cluster: "c", Node: 1}.String())
	require.NoError(c, err)
	return objects
}

func TestAFailoverDoesNotScanDeletedWALObjects(t *testing.T) {
	failoverAfter := func(records int) (listings int) {
		inHistoryCluster(t, func(c historyCluster) {
			dead, survivor := c.open(1, true), c.open(2, true)
			id := c.write(dead, records)
			crash(dead)
			before := c.store.Count(objstore.OpList)
			require.NoError(c, survivor.Failover(c.Context(), 1))
			synctest.Wait()
			listings = c.store.Count(objstore.OpList) - before
			c.requireCommitted(id, records)
			require.Len(c, c.walObjects(), 1, "only the fence stays")
		})
		return listings
	}
	young, old := failoverAfter(50), failoverAfter(4500)
	t.Logf("%d listings in a new store, %d in an old one", young, old)
	require.LessOrEqual(t, old, 2*young)
}

func TestLateWALObjectsBelowTheStartAreDeletedLater(t *testing.T) {
	inHistoryCluster(t, func(c historyCluster) {
		first := c.open(1, true)
		state, _ := c.catalog.View().Node(1)
		c.write(first, 2400)
		crash(first)
		late := format.WALPrefix{Cluster: "c", Node: 1}.Key(format.WALKey{Epoch: state.Epoch, Start: state.WALStart + 5*format.Window})
		require.NoError(c, c.store.Put(c.Context(), late, []byte("a PUT that arrives after the delete")))
		c.open(1, true)
		<-time.After(2 * time.Hour)
		require.Len(c, c.walObjects(), 1, "only the fence stays")
	})
}

func TestAWALWhoseWriterEndedBeforeItFreedAFullStoreIsDeletedAtOnce(t *testing.T) {
	inHistoryCluster(t, func(c historyCluster) {
		first := c.open(1, true)
		c.write(first, 2400)
		isDelete := func(op faultstore.Op) bool { return op.Kind == objstore.OpDelete }
		c.store.SetInjector(faultstore.When(isDelete, faultstore.Always(faultstore.Fault{Err: context.DeadlineExceeded})))
		id := c.write(first, 50)
		require.NoError(c, first.Upload(c.Context()))
		crash(first)

		// As the writer does in a full store, before it deletes.
		state, _ := c.catalog.View().Node(1)
		objects := c.walObjects()
		newest, err := format.WALPrefix{Cluster: "c", Node: 1}.Parse(objects[len(objects)-1].Key)
		require.NoError(c, err)
		require.NoError(c, c.catalog.OpenWAL(c.Context(), catalog.Node{ID: 1, Epoch: state.Epoch}, newest.Start))

		c.store.SetInjector(nil)
		c.open(1, true)
		<-time.After(time.Minute)
		c.requireCommitted(id, 50)
		require.Len(c, c.walObjects(), 1, "only the fence stays")
	})
}

// The key of window 15 has one more digit, and sorts before that of window 3.
func TestAWALThatIsNotOrderedIsListedWhole(t *testing.T) {
	inHistoryCluster(t, func(c historyCluster) {
		first := c.open(1, false)
		c.write(first, 3)
		require.NoError(c, first.Close(c.Context()))
		second := c.open(1, false)
		c.write(second, 12)
		require.NoError(c, second.Upload(c.Context()))
		id := c.write(second, 3)
		synctest.Wait()
		crash(second)
		c.open(1, true)
		c.requireCommitted(id, 3)
	})
}

func TestAStoreWithAHistoryStillRefusesAnEpochThatHasObjects(t *testing.T) {
	inHistoryCluster(t, func(c historyCluster) {
		c.write(c.open(1, true), 1)
		copied := c.options(1, true)
		copied.Catalog, copied.WAL = catalogtest.NewMemory(time.Now), storehistory.Feigned{Store: c.store}
		_, err := stream.Open(c.Context(), copied)
		require.ErrorAs(c, err, new(*stream.EpochTakenError))
	})
}
