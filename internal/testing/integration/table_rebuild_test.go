package integration

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/objstore/dir"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func (f *tableFixture) rebuild(shape protocol.Reshape) *protocol.Rebuild {
	f.t.Helper()
	started, err := f.RebuildTable(f.ctx, protocol.RebuildTable{Name: "t", Reshape: shape})
	require.NoError(f.t, err)
	ended, err := f.AwaitRebuild(f.ctx, started, nil)
	require.NoError(f.t, err)
	require.Equal(f.t, protocol.RebuildDone, ended.State, "%+v", ended)
	return ended
}

func TestTable_ADamagedChangelogDoesNotStopARebuild(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		m := nodetest.New(t)
		m.Config.Store = "/store"
		f := startTablesOn(t, m)
		f.create("k int64", protocol.Options{PrimaryKey: []string{"k"}, Buckets: 1})
		f.write("k int64", "[1] [2] [3] [4]")
		m.Stop()
		store, err := dir.Open(m.FS, m.Config.Store)
		require.NoError(t, err)
		const firstObject, withinFirstBatch = "00000000/DEFAULT/0", 100
		data, err := store.Get(f.ctx, firstObject)
		require.NoError(t, err)
		data[withinFirstBatch] ^= 1
		require.NoError(t, store.Put(f.ctx, firstObject, data))
		require.NoError(t, store.Close())

		f = startTablesOn(t, m)
		f.write("k int64", "[5]") // opens the bucket, so that a lookup by time reads its batches
		require.EqualValues(t, 5, f.rebuild(protocol.Reshape{Buckets: 2}).Done)
	})
}

func TestTable_AWriterStoresEachRowOnceThroughRebuilds(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		const schema = "n int32, p int32"
		for _, gather := range []bool{false, true} {
			f := startTables(t)
			f.create(schema, protocol.Options{Buckets: 2, PartitionBy: []string{"p"}})
			w := f.writer(tableclient.WriterOptions{Gather: gather})
			rebuilt := make(chan struct{})
			go func() {
				defer close(rebuilt)
				f.rebuild(protocol.Reshape{Buckets: 3, PartitionBy: []string{}, Rename: map[string]string{"n": "m"}})
				f.rebuild(protocol.Reshape{PartitionBy: []string{"p"}, Types: columnsOf("m int64")})
			}()
			var want []string
			for isLast := false; !isLast; {
				select {
				case <-rebuilt:
					isLast = true
				default:
				}
				want = append(want, fmt.Sprintf("[%d,%d]", len(want), len(want)%3))
				require.NoError(t, w.Write(f.rows(schema, want[len(want)-1])))
				if len(want)%16 == 0 {
					require.NoError(t, w.Flush())
				}
			}
			require.NoError(t, w.Close())
			require.EqualValues(t, len(want), w.Acknowledged())
			slices.Sort(want)
			require.Equal(t, want, strings.Fields(f.all()))
		}
	})
}

func TestTable_PatchesAndDeletesOfAnOpenWriterReachTheRebuiltTable(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		const schema = "k int32, a string, b string"
		f := startTables(t)
		f.create(schema, protocol.Options{PrimaryKey: []string{"k"}})
		f.write(schema, `[1,"a","b"] [2,"a","b"] [3,"a","b"] [4,"a","b"]`)
		patches, partial := f.writer(tableclient.WriterOptions{}), f.writer(tableclient.WriterOptions{})
		deletes := f.writer(tableclient.WriterOptions{Delete: true})
		f.rebuild(protocol.Reshape{Buckets: 3, Rename: map[string]string{"k": "id", "a": "b", "b": "a"}, Types: columnsOf("id string")})

		omitted := map[string][]bool{"a": {true, false}, "b": {false, true}}
		require.NoError(t, errors.Join(patches.WritePatches(f.rows(schema, `[1,"x","B"] [2,"A","x"]`), omitted), patches.Close()))
		require.NoError(t, errors.Join(partial.Write(f.rows("k int32, a string", `[3,null]`)), partial.Close()))
		require.NoError(t, errors.Join(deletes.Write(f.rows("k int32", `[4]`)), deletes.Close()))
		require.Equal(t, `["1","a","B"] ["2","A","b"] ["3",null,"b"]`, f.all())
	})
}

func TestTable_RowsThatTheRebuiltTableCannotTakeAreAnError(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		const schema = "k int64, zone string, note string"
		f := startTables(t)
		f.create(schema, protocol.Options{PrimaryKey: []string{"k"}})
		f.write(schema, `[1,"eu",null]`)
		deletes, notes := f.writer(tableclient.WriterOptions{Delete: true}), f.writer(tableclient.WriterOptions{})
		f.rebuild(protocol.Reshape{PrimaryKey: []string{"zone", "k"}, Drop: []string{"note"}})

		require.ErrorContains(t, errors.Join(deletes.Write(f.rows("k int64", `[1]`)), deletes.Close()), "zone")
		require.ErrorContains(t, errors.Join(notes.Write(f.rows(schema, `[2,"eu","kept?"]`)), notes.Close()), "note")
		require.Zero(t, deletes.Acknowledged()+notes.Acknowledged())
		require.Equal(t, `[1,"eu"]`, f.all())
	})
}

func TestTable_AnIdleWriterGoesOnAfterTheOldTableIsGone(t *testing.T) {
	for name, meanwhile := range map[string]func(*tableFixture){"with its stream": func(*tableFixture) {}, "after a restart": (*tableFixture).restart} {
		t.Run(name, func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				f := startTables(t)
				f.create("n int64", protocol.Options{})
				w := f.writer(tableclient.WriterOptions{})
				require.NoError(t, errors.Join(w.Write(f.rows("n int64", "[1]")), w.Flush()))
				meanwhile(f)
				require.NoError(t, f.DropTable(f.ctx, f.rebuild(protocol.Reshape{Buckets: 2}).OldTable))
				require.NoError(t, errors.Join(w.Write(f.rows("n int64", "[2]")), w.Close()))
				require.Equal(t, "[1] [2]", f.all())
			})
		})
	}
}

func TestTable_AWriterDoesNotGoOnInAnUnrelatedTableOfTheName(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		f := startTables(t)
		f.create("n int64", protocol.Options{})
		w := f.writer(tableclient.WriterOptions{})
		f.rebuild(protocol.Reshape{})
		require.NoError(t, f.DropTable(f.ctx, "t"))
		f.create("n int64", protocol.Options{})
		require.Error(t, errors.Join(w.Write(f.rows("n int64", "[1]")), w.Close()))
		require.Empty(t, f.all())
	})
}

func TestTable_AFollowerIsToldThatTheOffsetsBeginAnew(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		for _, key := range [][]string{nil, {"n"}} {
			f := startTables(t)
			f.create("n int64", protocol.Options{Buckets: 2, PrimaryKey: key})
			f.write("n int64", "[1]")
			follower := f.reader(tableclient.ReadOptions{Follow: true})
			f.next(follower, 1)
			f.rebuild(protocol.Reshape{})
			require.False(t, follower.Next())
			require.True(t, tableclient.IsReplaced(follower.Err()), follower.Err())
			requireStatus(t, follower.Err(), codes.FailedPrecondition, "offsets begin again")
		}
	})
}

func TestTable_AWriterStaysWithARenamedTable(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		f := startTables(t)
		f.create("n int64", protocol.Options{})
		w := f.writer(tableclient.WriterOptions{})
		_, err := f.CreateTable(f.ctx, "other", columnsOf("n int64").Schema, protocol.Options{})
		require.NoError(t, err)
		require.NoError(t, f.SwapTables(f.ctx, "t", "other"))
		require.NoError(t, errors.Join(w.Write(f.rows("n int64", "[1]")), w.Close()))
		require.Empty(t, f.all())
		require.NoError(t, f.DropTable(f.ctx, "t"))
		_, err = f.RenameTable(f.ctx, "other", "t")
		require.NoError(t, err)
		require.Equal(t, "[1]", f.all())
	})
}
