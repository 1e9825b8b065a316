package softdelete_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/table/softdelete"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

var table = arrow.NewSchema([]arrow.Field{
	{Name: "id", Type: arrow.PrimitiveTypes.Int64}, {Name: softdelete.Column, Type: arrow.FixedWidthTypes.Timestamp_us, Nullable: true},
}, nil)

// rowsOf takes ids with their times in microseconds, where 0 is null.
func rowsOf(t *testing.T, ids []int64, times map[int64]int64) arrow.RecordBatch {
	var lines []string
	for _, id := range ids {
		lines = append(lines, strings.Replace(fmt.Sprintf(`{"id":%d,"_deleted_at":%d}`, id, times[id]), `at":0`, `at":null`, 1))
	}
	rows, _, err := array.RecordFromJSON(memory.DefaultAllocator, table, strings.NewReader("["+strings.Join(lines, ",")+"]"))
	require.NoError(t, err)
	return rows
}

func TestBatchesOfAnySizeLeaveTheTimeOfEachRowsFirstDeletion(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	want, stored := map[int64]int64{}, map[int64]int64{}
	lookup := func(keys arrow.RecordBatch, visit func(arrow.RecordBatch)) error {
		for _, id := range keys.Column(0).(*array.Int64).Int64Values() {
			if _, exists := stored[id]; exists {
				visit(rowsOf(t, []int64{id}, stored))
			}
		}
		return nil
	}
	timeMs := int64(0)
	for range 300 {
		var ids []int64
		var changes []softdelete.Change
		var types, omitted []byte
		for range 1 + r.IntN(8) {
			timeMs++
			id, kind := r.Int64N(6), softdelete.Kind(r.IntN(3))
			ids = append(ids, id)
			changes = append(changes, softdelete.Change{Kind: kind, TimeMs: timeMs})
			types = append(types, arrowbatch.Delete)
			omitted = append(omitted, 0b11)
			switch at, exists := want[id]; {
			case kind == softdelete.Upsert:
				want[id] = 0
				types[len(types)-1], omitted[len(types)-1] = arrowbatch.Insert, 0
			case kind == softdelete.Remove:
				delete(want, id)
			case exists && at == 0:
				want[id] = timeMs * 1000
			}
		}
		marked, write, err := softdelete.Mark(rowsOf(t, ids, nil), []string{"id"}, changes, lookup)
		require.NoError(t, err)
		softdelete.Encode(marked, types, omitted)
		times := marked.Column(1).(*array.Timestamp)
		for _, row := range write {
			if types[row] == arrowbatch.Delete {
				delete(stored, ids[row])
			} else if omitted[row]&0b10 == 0 {
				stored[ids[row]] = int64(times.Value(int(row)))
			}
		}
		require.Equal(t, want, stored)
	}
}

func TestATableNeedsTheDefaultMergeRuleAndATimestampColumn(t *testing.T) {
	require.NoError(t, softdelete.Check(nil, protocol.Options{}))
	require.NoError(t, softdelete.Check(table, protocol.Options{}))
	require.ErrorContains(t, softdelete.Check(table, protocol.Options{VersionColumn: "v"}), "merge rule")
	text := arrow.NewSchema([]arrow.Field{{Name: softdelete.Column, Type: arrow.BinaryTypes.String, Nullable: true}}, nil)
	require.ErrorContains(t, softdelete.Check(text, protocol.Options{}), "timestamp")
}
