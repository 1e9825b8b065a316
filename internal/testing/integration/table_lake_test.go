package integration

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/testing/ledger"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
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
	if matches, _ := filepath.Match(t.name, filepath.Base(name)); !matches || !f.armed.CompareAndSwap(t, nil) {
		return err
	}
	t.caught <- f.index
	for tick := time.Tick(poll); err == nil; <-tick {
		_, err = f.Stat(".") // until the power is cut
	}
	return err
}

func TestTable_EachSnapshotIsAPrefixOfTheLogWhereverARoundIsKilled(t *testing.T) {
	t.Parallel()
	machines := nodetest.NewCluster(t, 3)
	nodetest.ShareStore(machines)
	var armed atomic.Pointer[trap]
	var nodes []*tableFixture
	var addresses []string
	for i, m := range machines {
		shared := m.Wrap
		m.Wrap = func(disk vfs.FS) vfs.FS { return trapped{shared(disk), i, &armed} }
		nodes = append(nodes, startTablesOn(t, m))
		addresses = append(addresses, nodes[i].address)
	}
	f := nodes[0]
	_, err := f.CreateTable(f.ctx, "empty", arrowtest.Schema("n int64"), protocol.Options{Lake: true})
	require.NoError(t, err)
	load, err := ledger.StartTables(f.ctx, ledger.TableOptions{Addrs: addresses, Table: "t", Buckets: 3, Writers: 1, Lake: true})
	require.NoError(t, err)
	defer load.Stop()
	sample := sweep.NewSample(t, 2) // the data, the metadata and the keyed table each keep a case
	for _, step := range []trap{
		{table: "t", name: "*.parquet"}, {table: "t", name: "*.manifest.avro"}, {table: "t", name: "*.list.avro"}, {table: "t", name: "*.metadata.json"},
		{table: "t_sums", name: "*.deletes.parquet"}, {table: "t_sums", name: "*.metadata.json"},
	} {
		if sample.Omits() {
			continue
		}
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

// loggedRow is a row of a log or changelog.
type loggedRow struct {
	row     string
	removes bool
}

func (f *tableFixture) changes(table string, keyed bool) map[int32][]loggedRow {
	r, err := f.Read(f.ctx, table, tableclient.ReadOptions{Changes: keyed})
	require.NoError(f.t, err)
	defer r.Release()
	logs := map[int32][]loggedRow{}
	for r.Next() {
		for _, line := range arrowtest.Lines(r.RecordBatch()) {
			c := loggedRow{row: line}
			if row, kind, found := strings.Cut(line, `,"`); found {
				c = loggedRow{row + "]", kind[0] == '-'}
			}
			logs[r.Bucket().Bucket] = append(logs[r.Bucket().Bucket], c)
		}
	}
	require.NoError(f.t, r.Err())
	return logs
}

// checkSnapshots compares each snapshot of a table's lake with its logs up to that snapshot's offsets.
func (f *tableFixture) checkSnapshots(store objstore.Store, table string, keyed bool) {
	status, err := f.SyncTable(f.ctx, table)
	require.NoError(f.t, err)
	lake := laketest.Open(f.t, store, status.MetadataLocation[strings.LastIndex(status.MetadataLocation, "lake/default/"):])
	require.Greater(f.t, len(lake.Snapshots), 5)
	logs := f.changes(table, keyed)
	for _, snapshot := range lake.Snapshots {
		want := map[string]bool{}
		for n, log := range logs {
			end := lake.Offsets(snapshot)[fmt.Sprint("0/", n)]
			if snapshot.ID == lake.Current().ID {
				require.Len(f.t, log, int(end))
			}
			for _, c := range log[:end] {
				want[c.row] = true
				if c.removes {
					delete(want, c.row)
				}
			}
		}
		require.Equal(f.t, slices.Sorted(maps.Keys(want)), slices.Sorted(slices.Values(lake.Lines(snapshot))), snapshot.ManifestList)
	}
}

func TestTable_SyncNeedsALake(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		f := startTables(t)
		f.create("n int64", protocol.Options{})
		_, err := f.SyncTable(f.ctx, "t")
		requireStatus(t, err, codes.FailedPrecondition, "does not have the option lake")
	})
}
