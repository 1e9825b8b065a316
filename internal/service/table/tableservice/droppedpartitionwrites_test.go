package tableservice

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestALateBatchGoesToThePartitionThatHasItsKeyNow(t *testing.T) {
	for _, options := range []protocol.Options{logByDay, keyedByDay} {
		run(t, options, func(t *testing.T, r *rig) {
			old, err := r.DDL.CreatePartition(r.ctx, flightrpc.NamedPartition{Named: tableT, Key: "day=1"})
			require.NoError(t, err)
			var last flightrpc.Appended
			open := func() *Writer {
				command := flightrpc.Put{Op: flightrpc.OpAppend, Bucket: &old, WriterID: new(int64(7))}
				w, err := r.Writes.OpenWriter(r.ctx, command, dayAndN, WriterOptions{Appended: func(a flightrpc.Appended) { last = a }})
				require.NoError(t, err)
				return w
			}
			send := func(w *Writer, sequence int32, rows string) error {
				return w.Write(r.ctx, Input{Rows: arrowtest.Rows(t, dayAndN, rows), Sequence: &sequence})
			}
			w := open()
			require.NoError(t, send(w, 0, "[1,1]")) // in flight during the drop
			r.drop("day=1")
			require.NoError(t, send(w, 1, "[1,2]"))
			require.NoError(t, w.Close())
			require.Equal(t, r.pinned(flightrpc.Selection{}).Tickets[0].Bucket, *last.Bucket)

			leader, err := r.Buckets.FindLeader(r.ctx, flightrpc.OnBucket{Bucket: old})
			require.NoError(t, err)
			require.Equal(t, r.Nodes.self(), leader.ID)
			w = open()
			require.NoError(t, send(w, 1, "[1,2]"))
			require.ErrorContains(t, send(w, 2, "[1,3] [2,3]"), `has rows of bucket 0 of partition "day=2"`)
			require.NoError(t, w.Close())
			require.True(t, last.Duplicated)
			require.Equal(t, "[1,2]", r.read(flightrpc.Selection{}))

			for _, never := range []protocol.Bucket{{Table: old.Table, Partition: new(int64(9))}, {Table: old.Table, Partition: old.Partition, Bucket: 1}} {
				_, err := r.Writes.OpenWriter(r.ctx, flightrpc.Put{Op: flightrpc.OpAppend, Bucket: &never}, dayAndN, WriterOptions{})
				require.Equal(t, NotFound, KindOf(err))
			}
		})
	}
}

func TestALateDeleteCreatesNoPartition(t *testing.T) {
	run(t, keyedByDay, func(t *testing.T, r *rig) {
		r.write(r.tableWriter(), "[1,1]")
		deleter := r.writer(flightrpc.Put{Op: flightrpc.OpAppend, Bucket: &r.pinned(flightrpc.Selection{}).Tickets[0].Bucket, Delete: true})
		r.drop("day=1")
		r.write(deleter, "[1,1]")
		require.Empty(t, r.pinned(flightrpc.Selection{}).Table.Buckets)

		r.write(r.tableWriter(), "[1,1] [1,2]")
		r.write(deleter, "[1,1]")
		require.Equal(t, "[1,2]", r.read(flightrpc.Selection{}))
	})
}
