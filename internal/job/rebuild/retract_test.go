package rebuild

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// deletes returns the deleted rows of the changelog, sorted and each once.
func (r *rig) deletes() string {
	var lines []string
	for b := range bucketsOf(r.table()) {
		require.NoError(r.t, r.service.scan(r.ctx, b.ticket(r.table()), func(rows arrow.RecordBatch, info protocol.Batch) error {
			for row, line := range arrowtest.Lines(rows) {
				if info.Changes[row] == arrowbatch.Delete {
					lines = append(lines, line)
				}
			}
			return nil
		}))
	}
	return strings.Join(slices.Compact(slices.Sorted(slices.Values(lines))), " ")
}

func TestTheChangelogGetsTheKeysOfRowsThatAreLeftOut(t *testing.T) {
	const schema = "id int32, v int64, name string"
	versioned := keyedBy("id")
	versioned.Merge, versioned.VersionColumn, versioned.VersionedDeletes = protocol.MergeVersion, "v", true
	partitioned := keyedBy("id")
	partitioned.PartitionBy = []string{"id"}
	for i, options := range []protocol.Options{keyedBy("id"), versioned, partitioned} {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			run(t, schema, options, func(t *testing.T, r *rig) {
				r.write(schema, `[1,1,"out"] [2,1,"in"] [3,1,"out"] [4,1,"in"]`)
				r.node.Jump(time.Millisecond) // or the rows would all wait for the pause
				r.hooks.set(func(h *hooks) { h.unsettled = tableservice.Errorf(tableservice.Aborted, "the first pause fails") })
				r.start(protocol.Reshape{Where: "name = 'in'", Types: columns("id int64"), Buckets: 3})
				r.pass(time.Second)
				r.write(schema, `[3,2,"in"] [5,1,"out"]`)
				r.hooks.set(func(h *hooks) { h.unsettled = nil })
				require.NotContains(t, strings.Join(r.done().Notes, " "), "other keys")
				require.Equal(t, `[2,1,"in"] [3,2,"in"] [4,1,"in"]`, r.rows())
				require.Equal(t, "[1,null,null] [3,null,null] [5,null,null]", r.deletes())
				require.Contains(t, strings.Join(r.rebuild(protocol.Reshape{Types: columns("id string")}).Notes, " "), "other keys")
			})
		})
	}
}
