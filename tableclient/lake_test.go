package tableclient_test

import (
	"context"
	"encoding/json"
	"maps"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/lake/laketable"
	"github.com/tidemark-io/tidemark/internal/lake/laketest"
	"github.com/tidemark-io/tidemark/internal/testing/ledger"
	"github.com/tidemark-io/tidemark/node/nodetest"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/dir"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
	"github.com/tidemark-io/tidemark/vfs"
)

// trap stops the first node that has stored a file of a table's lake whose name matches.
type trap struct {
	table, name string
	caught      chan int // the index of that node
}

// trapped is a node's disk and store, with a trap after each file that gets its name.
type trapped struct {
	vfs.FS
	index int
	armed *atomic.Pointer[trap]
}

func (f trapped) Link(from, to string) error   { return f.after(to, f.FS.Link(from, to)) }
func (f trapped) Rename(from, to string) error { return f.after(to, f.FS.Rename(from, to)) }

func (f trapped) after(name string, err error) error {
	t := f.armed.Load()
	if t == nil || !strings.Contains(name, "/lake/default/"+t.table+"-") {
		return err
	}
	if matches, _ := path.Match(t.name, path.Base(name)); !matches || !f.armed.CompareAndSwap(t, nil) {
		return err
	}
	t.caught <- f.index
	for tick := time.Tick(poll); err == nil; <-tick {
		_, err = f.Stat(".") // until the power is cut
	}
	return err
}

func TestEachSnapshotIsAPrefixOfTheLogWhereverARoundIsKilled(t *testing.T) {
	machines := nodetest.NewCluster(t, 3)
	nodetest.ShareStore(machines)
	var armed atomic.Pointer[trap]
	var nodes []*fixture
	var addresses []string
	for i, m := range machines {
		shared := m.Wrap
		m.Wrap = func(disk vfs.FS) vfs.FS { return trapped{shared(disk), i, &armed} }
		nodes = append(nodes, startOn(t, m))
		addresses = append(addresses, nodes[i].address)
	}
	f := nodes[0]
	var load *ledger.Tables
	require.EventuallyWithT(t, func(t *assert.CollectT) { // until the metadata has the level for it
		_, err := f.CreateTable(f.ctx, "empty", arrowtest.Schema("n int64"), protocol.Options{Lake: true})
		assert.NoError(t, err)
	}, patience, poll)
	load, err := ledger.StartTables(f.ctx, ledger.TableOptions{Addrs: addresses, Table: "t", Buckets: 3, Writers: 1, Lake: true})
	require.NoError(t, err)
	defer load.Stop()
	for _, step := range []trap{
		{table: "t", name: "*.parquet"}, {table: "t", name: "*.manifest.avro"}, {table: "t", name: "*.list.avro"}, {table: "t", name: "*.metadata.json"},
		{table: "t_sums", name: "*.deletes.parquet"}, {table: "t_sums", name: "*.metadata.json"},
	} {
		require.NoError(t, load.WaitAcks(f.ctx, 100))
		step.caught = make(chan int, 1)
		armed.Store(&step)
		select {
		case i := <-step.caught:
			machines[i].CutPower(nodetest.Cut{})
			require.NoError(t, load.WaitAcks(f.ctx, 250))
			_, err := nodes[(i+1)%3].SyncTable(f.ctx, step.table)
			require.NoError(t, err)
			machines[i].Start()
		case <-f.ctx.Done():
			require.FailNow(t, "no round wrote "+step.name)
		}
	}
	require.NoError(t, load.Finish(f.ctx))

	store, err := dir.Open(machines[0].Wrap(machines[0].FS), machines[0].Config.Store)
	require.NoError(t, err)
	defer func() { require.NoError(t, store.Close()) }()
	f.checkSnapshots(store, "t", false)
	f.checkSnapshots(store, "t_sums", true)
}

// change is a row of a log or changelog.
type change struct {
	row  string
	kind byte
}

func (f *fixture) changes(table string, keyed bool) map[int32][]change {
	r, err := f.Read(f.ctx, table, tableclient.ReadOptions{Changes: keyed})
	require.NoError(f.t, err)
	defer r.Release()
	logs := map[int32][]change{}
	for r.Next() {
		for _, line := range arrowtest.Lines(r.RecordBatch()) {
			c := change{row: line, kind: arrowbatch.Append}
			if row, kind, found := strings.Cut(line, `,"`); found {
				c.row = row + "]"
				if kind[0] == '-' {
					c.kind = arrowbatch.Delete
				}
			}
			logs[r.Bucket().Bucket] = append(logs[r.Bucket().Bucket], c)
		}
	}
	require.NoError(f.t, r.Err())
	return logs
}

// checkSnapshots compares every version that a table's lake has had with its logs up to that version's offsets.
func (f *fixture) checkSnapshots(store objstore.Store, table string, keyed bool) {
	status, err := f.SyncTable(f.ctx, table)
	require.NoError(f.t, err)
	require.Zero(f.t, status.LagRows)
	url, _, _ := strings.Cut(status.MetadataLocation, "/metadata/")
	storage := laketable.Storage{Store: store, URL: url, Prefix: url[strings.LastIndex(url, "lake/default/"):]}
	logs, versions := f.changes(table, keyed), 0
	for location := status.MetadataLocation; location != ""; versions++ {
		lake, err := laketable.Load(f.ctx, storage, strings.TrimPrefix(location, url+"/"))
		require.NoError(f.t, err)
		want := map[string]bool{}
		for n, log := range logs {
			end := lake.Offset(laketable.Bucket{Number: n})
			require.True(f.t, versions > 0 || end == int64(len(log)))
			for _, c := range log[:end] {
				want[c.row] = true
				if c.kind == arrowbatch.Delete {
					delete(want, c.row)
				}
			}
		}
		require.Equal(f.t, strings.Join(slices.Sorted(maps.Keys(want)), " "), laketest.Text(f.t, store, strings.TrimSuffix(url, storage.Prefix), lake.Metadata()), location)
		location = previousMetadata(f.t, lake.Metadata())
	}
	require.Greater(f.t, versions, 5)
}

func previousMetadata(t *testing.T, metadata []byte) string {
	var parsed struct {
		Log []struct {
			File string `json:"metadata-file"`
		} `json:"metadata-log"`
	}
	require.NoError(t, json.Unmarshal(metadata, &parsed))
	if len(parsed.Log) == 0 {
		return ""
	}
	return parsed.Log[len(parsed.Log)-1].File
}

func TestSyncNeedsALake(t *testing.T) {
	f := start(t)
	f.create("n int64", protocol.Options{})
	_, err := f.SyncTable(context.Background(), "t")
	requireStatus(t, err, codes.FailedPrecondition, "does not have the option lake")
}
