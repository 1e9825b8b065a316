package integration

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// change is a Debezium event. Ten consecutive ones share a millisecond.
func change(op string, lsn, id int) string {
	row := fmt.Sprintf(`{"id":%d,"n":1}`, id)
	return fmt.Sprintf(`{"op":%q,"source":{"connector":"postgresql","ts_ms":%d,"lsn":%d},"before":%s,"after":%[4]s}`, op, 1+lsn/10, lsn, row)
}

// counting makes a table that shows how often the inserts of a key were applied.
var counting = protocol.IngestionSpec{Options: protocol.Options{PrimaryKey: []string{"id"}, Buckets: 2, Aggregates: map[string]string{"n": "sum"}}}

func TestIngest_ATruncationKeepsNewerRowsThatCameBeforeItAndVoidsOlderOnesThatComeAfter(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 3)
		r.create(protocol.IngestionSpec{Options: protocol.Options{PrimaryKey: []string{"id"}, Buckets: 2}})
		r.produce(1, change("c", 1, 1), change("c", 2, 2), change("d", 3, 2), "2=", change("c", 6, 1), "garbage", change("c", 7, 3))
		r.caughtUp()
		r.produce(0, change("t", 5, 0))
		r.caughtUp()
		r.produce(2, change("c", 4, 4), change("t", 5, 0), change("c", 8, 5))
		r.caughtUp()
		require.ElementsMatch(t, []string{`{"id":1,"n":1}`, `{"id":3,"n":1}`, `{"id":5,"n":1}`}, r.read("rows"))
		require.Equal(t, []string{`{"offset":5}`}, r.read("rows_errors", "offset"))

		r.produce(0, `{"op":"t","source":{}}`)
		require.Contains(t, r.caughtUp().LastError, "a truncation was not applied")
		require.Len(t, r.read("rows"), 3)
	})
}

func TestIngest_ATruncationKeepsNewerRowsThatAnOlderChangeFollows(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 2)
		r.create(counting)
		r.produce(1, change("c", 1, 1), change("c", 6, 2), change("c", 7, 3), change("c", 1, 1))
		r.caughtUp()
		r.produce(0, change("t", 5, 0))
		r.caughtUp()
		require.ElementsMatch(t, []string{`{"id":2,"n":1}`, `{"id":3,"n":1}`}, r.read("rows"))
	})
}

func TestIngest_ATruncationReadsNothingFromBeforeTheStart(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 2)
		r.produce(1, change("c", 6, 1))
		r.create(counting)
		r.caughtUp()
		r.resume(protocol.ResumeIngestion{From: &protocol.Place{BeforeEnd: new(int64)}})
		r.produce(1, change("c", 7, 2))
		r.caughtUp()
		r.produce(0, change("t", 5, 0))
		r.caughtUp()
		require.Equal(t, []string{`{"id":2,"n":1}`}, r.read("rows"))
	})
}

func TestIngest_ATruncationBeforeTheTableExistsVoidsOlderChanges(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 2)
		r.create(counting)
		r.produce(0, change("t", 5, 0))
		r.caughtUp()
		r.produce(1, change("c", 4, 1), change("c", 6, 2))
		r.caughtUp()
		require.Equal(t, []string{`{"id":2,"n":1}`}, r.read("rows"))
	})
}

func TestIngest_TruncationsAreAppliedOnceInAnyOrderOfPartitionsAndThroughPowerCuts(t *testing.T) {
	t.Parallel()
	t.Run("inserts that are counted", func(t *testing.T) { truncateAtRandom(t, counting) })
	t.Run("updates and deletes", func(t *testing.T) {
		truncateAtRandom(t, protocol.IngestionSpec{Options: protocol.Options{PrimaryKey: []string{"id"}, Buckets: 2}})
	})
}

func truncateAtRandom(t *testing.T, spec protocol.IngestionSpec) {
	simulation.Run(t, func(t *testing.T) {
		const partitions = 3
		r := newIngestRig(t, partitions)
		r.create(spec)
		random, lsn := rand.New(rand.NewPCG(1, 2)), 0
		counts := map[int]int{}
		for round := range 4 {
			var events [partitions][]string
			for i := range 60 {
				lsn++
				id, op := random.IntN(12), "u"
				switch {
				case i == 10+round || i == 40:
					op = "t"
					clear(counts)
				case spec.Options.Aggregates != nil:
					op = "c"
					counts[id]++
				case random.IntN(6) == 0:
					op = "d"
					delete(counts, id)
				default:
					counts[id] = 1
				}
				events[id%partitions] = append(events[id%partitions], change(op, lsn, id))
			}
			for _, partition := range random.Perm(partitions) {
				r.produce(int32(partition), events[partition]...)
				if random.IntN(2) == 0 {
					r.caughtUp()
				}
			}
			r.CutPower(nodetest.Cut{Seed: uint64(round), Keep: 0.5})
			r.start()
			require.Zero(t, r.caughtUp().Errors)
			require.Empty(t, r.warnings())
			var want []string
			for _, id := range slices.Sorted(maps.Keys(counts)) {
				want = append(want, fmt.Sprintf(`{"id":%d,"n":%d}`, id, counts[id]))
			}
			require.ElementsMatch(t, want, r.read("rows"), "round %d", round)
		}
	})
}
