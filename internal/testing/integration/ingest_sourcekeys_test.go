package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestIngest_ANamedKeyMergesNoRowsAndLeavesNoneBehind(t *testing.T) {
	const id1, id2, id3 = `{"id":1}`, `{"id":2}`, `{"id":3}`
	row := func(id int, mail, shop string) string {
		return fmt.Sprintf(`{"id":%d,"mail":%q,"shop":%q}`, id, mail, shop)
	}
	event := func(op, row string) string {
		if op == "d" {
			return `{"op":"d","before":` + row + `}`
		}
		return `{"op":"` + op + `","before":null,"after":` + row + `}`
	}
	for name, c := range map[string]struct {
		primaryKey string
		// records has keys and values in turn. The first two records are stored before the others arrive.
		records []string
		rows    []string
		errors  []int
	}{
		"the source's key gains a column": {
			primaryKey: "mail",
			records: []string{
				id1, event("c", row(1, "a", "north")), id2, event("c", row(2, "b", "north")),
				`{"shop":"south","id":1}`, event("c", row(1, "a", "south")),
				`{"shop":"south","id":1}`, event("d", row(1, "a", "south")),
				`{"shop":"north","id":2}`, event("d", row(2, "b", "north")),
				`{"shop":"south","id":2}`, event("c", row(2, "b", "south")),
				`{"shop":"west","id":2}`, event("c", row(2, "b", "west")),
			},
			rows:   []string{row(1, "a", "north"), row(2, "b", "south")},
			errors: []int{2, 3, 6},
		},
		"an update lacks the old row": {
			primaryKey: "mail",
			records: []string{
				id1, event("c", row(1, "a", "north")), id2, event("c", row(2, "b", "north")),
				id1, event("u", row(1, "c", "north")), id2, event("u", row(2, "b", "south")),
				id3, event("u", row(3, "d", "north")), id3, event("u", row(3, "e", "north")),
			},
			rows:   []string{row(1, "a", "north"), row(2, "b", "south"), row(3, "d", "north")},
			errors: []int{2, 5},
		},
		"flattened events change a column after the source's key": {
			primaryKey: "id,shop",
			records:    []string{id1, row(1, "a", "north"), id2, row(2, "b", "north"), id1, row(1, "a", "south"), id2, row(2, "c", "north")},
			rows:       []string{row(1, "a", "north"), row(2, "c", "north")},
			errors:     []int{2},
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				r := newIngestRig(t, 1)
				r.create(protocol.IngestionSpec{Format: protocol.FormatDebezium, Options: protocol.Options{PrimaryKey: strings.Split(c.primaryKey, ","), Buckets: 2}})
				for _, texts := range [][]string{c.records[:4], c.records[4:]} {
					var records []*kgo.Record
					for pair := range slices.Chunk(texts, 2) {
						records = append(records, &kgo.Record{Topic: "t", Key: []byte(pair[0]), Value: []byte(pair[1])})
					}
					require.NoError(t, r.kafka.ProduceSync(r.ctx, records...).FirstErr())
					r.caughtUp()
				}
				require.ElementsMatch(t, c.rows, r.read("rows"))
				var want []string
				for _, offset := range c.errors {
					want = append(want, fmt.Sprintf(`{"offset":%d}`, offset))
				}
				require.Equal(t, want, r.read("rows_errors", "offset"))
			})
		})
	}
}
