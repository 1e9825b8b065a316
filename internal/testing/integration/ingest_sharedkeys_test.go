package integration

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// restartWorker makes the ingestion forget all but its saved progress.
func (r *ingestRig) restartWorker() {
	r.must(r.tables.PauseIngestion(r.ctx, "i"))
	r.await(func(i *protocol.Ingestion) bool { return i.State == protocol.IngestionPaused })
	r.resume(protocol.ResumeIngestion{})
}

// sharedKeyErrors returns the errors table's keys with that code, as text.
func (r *ingestRig) sharedKeyErrors() string {
	if r.caughtUp().Errors == 0 {
		return ""
	}
	rows := r.read("rows_errors", "offset", "reason_code")
	for _, row := range rows {
		require.Contains(r.t, row, `"shared_key"`)
	}
	return strings.Join(rows, "\n")
}

func TestIngest_KeysThatTwoRowsShareEndRightOrAreReportedThroughRestarts(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		type row struct {
			id   int
			name string
		}
		r := newIngestRig(t, 1)
		r.create(debezium)
		c := r.connector()
		random := rand.New(rand.NewPCG(5, 0))
		var reported int
		for round := range 40 {
			var events []*kgo.Record
			emit := func(op string, changed row, headers ...string) {
				events = append(events, c.event(op, fmt.Sprint(`"id":`, changed.id), `"name":"`+changed.name+`"`, headers...))
			}
			first := round * 100
			var rows []row
			c.txID++
			for id := first; id < first+3; id++ {
				rows = append(rows, row{id, fmt.Sprint("n", id)})
				emit("c", rows[len(rows)-1])
			}
			c.txID++
			switch round % 3 {
			case 0, 1: // UPDATE SET id = id + 1, in any order
				for _, at := range random.Perm(len(rows)) {
					emit("d", rows[at], "__debezium.newkey")
					rows[at].id++
					emit("c", rows[at], "__debezium.oldkey")
				}
			default: // an INSERT of a key whose row is deleted afterwards
				emit("c", row{first, "new"})
				emit("d", rows[0])
				rows[0].name = "new"
			}

			hasRestarted := round%2 == 0
			if pending := c.pending; hasRestarted {
				cut := 3 + random.IntN(len(pending)-3)
				c.pending = pending[:cut]
				c.stored()
				r.restartWorker()
				c.pending = pending[cut:]
			}
			c.send()
			errors := r.sharedKeyErrors()
			stored := r.read("rows")
			for _, want := range rows {
				if slices.Contains(stored, fmt.Sprintf(`{"id":%d,"name":%q}`, want.id, want.name)) {
					continue
				}
				require.True(t, hasRestarted || round%3 == 2, "round %d: nothing was in doubt about %v", round, want)
				require.True(t, slices.ContainsFunc(events, func(e *kgo.Record) bool {
					return string(e.Key) == fmt.Sprintf(`{"id":%d}`, want.id) && strings.Contains(errors, fmt.Sprintf(`"offset":%d,`, e.Offset))
				}), "round %d: %v is lost without an error", round, want)
				reported++
			}
		}
		require.Positive(t, reported)
		before := r.sharedKeyErrors()
		r.replay()
		require.Equal(t, before, r.sharedKeyErrors(), "a replay cannot tell the rows apart either")
	})
}

func TestIngest_ARowThatOneTransactionInsertsAndDeletesIsGone(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(debezium)
		c := r.connector()
		c.event("c", `"id":1`, `"name":"a"`)
		c.event("c", `"id":2`, `"name":"b"`)
		c.stored()
		r.restartWorker()
		c.event("d", `"id":1`, ``)
		c.event("c", `"id":3`, `"name":"c"`)
		c.event("d", `"id":3`, ``)
		require.Zero(t, c.stored().Errors)
		require.Equal(t, []string{`{"id":2,"name":"b"}`}, r.read("rows"))
	})
}

func TestIngest_AFlattenedUpdateToAKeyThatHasARowIsReported(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(debezium)
		send := func(id int, value string, headers ...kgo.RecordHeader) {
			record := &kgo.Record{Topic: "t", Key: fmt.Appendf(nil, `{"id":%d}`, id), Value: []byte(value), Headers: headers}
			require.NoError(t, r.kafka.ProduceSync(r.ctx, record).FirstErr())
		}
		moved := kgo.RecordHeader{Key: "__debezium.oldkey"}
		send(1, `{"id":1,"name":"a","__deleted":"false"}`)
		send(2, `{"id":2,"name":"b","__deleted":"false"}`)
		r.caughtUp()
		send(1, `{"id":1,"name":"a","__deleted":"true"}`)
		send(2, `{"id":2,"name":"a","__deleted":"false"}`, moved)
		send(2, `{"id":2,"name":"b","__deleted":"true"}`)
		send(3, `{"id":3,"name":"b","__deleted":"false"}`, moved)
		require.Equal(t, `{"offset":3,"reason_code":"shared_key"}`, r.sharedKeyErrors())
		require.Contains(t, r.caughtUp().Warning, "DEFERRABLE")
		require.Equal(t, []string{`{"id":3,"name":"b"}`}, r.read("rows"))
	})
}
