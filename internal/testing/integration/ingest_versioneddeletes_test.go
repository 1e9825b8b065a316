package integration

import (
	"context"
	"fmt"
	"math/rand/v2"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func versionedDeletes(format string) protocol.IngestionSpec {
	options := protocol.Options{PrimaryKey: []string{"id"}, Buckets: 2, VersionColumn: "v", VersionedDeletes: true}
	return protocol.IngestionSpec{Name: "i", Topic: "t", Table: "rows", Format: format, Options: options}
}

// repeatingSource changes a few keys, and sends suffixes of its events again.
type repeatingSource struct {
	// Without hasPositions, deletes have real versions. With it they have a default, and a key begins again at version 1.
	hasPositions, hasSchemas bool
	// restarts makes the ingestion forget its keys within each suffix.
	restarts bool
}

func (s repeatingSource) check(t *testing.T, random *rand.Rand) {
	r := newIngestRig(t, 1)
	r.create(versionedDeletes(protocol.FormatDebezium))
	c := r.connector()
	if s.hasSchemas {
		c.keyType, c.fields = "int64", `{"field":"v","type":"int64"}`
	}
	position := regexp.MustCompile(`"lsn":\d+,`)
	send := func(records []*kgo.Record) {
		for _, record := range records {
			value := record.Value
			if !s.hasPositions {
				value = position.ReplaceAll(value, nil)
			}
			c.pending = append(c.pending, &kgo.Record{Topic: "t", Key: record.Key, Value: value})
		}
		c.stored()
	}
	versions := map[int]int{}
	var history []*kgo.Record
	for range 8 {
		for range 6 {
			s.change(c, versions, random)
		}
		fresh := c.pending
		c.pending = nil
		history = append(history, fresh...)
		send(fresh)
		changes := r.changelogEnds()
		from := random.IntN(len(history))
		if history[from].Value == nil { // a connector repeats a tombstone with its delete
			from--
		}
		if s.restarts {
			cut := from + random.IntN(len(history)-from)
			send(history[from:cut])
			r.restartWorker()
			from = cut
		}
		send(history[from:])
		var want []string
		for id, version := range versions {
			want = append(want, fmt.Sprintf(`{"id":%d,"v":%d}`, id, version))
		}
		if s.restarts && r.warnings() != "" {
			return
		}
		require.Empty(t, r.warnings())
		require.ElementsMatch(t, want, r.read("rows"))
		if !s.restarts {
			require.LessOrEqual(t, r.changelogEnds()-changes, int64(2*len(versions)), "only the current rows are written again")
		}
	}
}

func (s repeatingSource) change(c *connector, versions map[int]int, random *rand.Rand) {
	c.txID++
	id := random.IntN(3)
	op, version := "u", c.txID
	switch {
	case versions[id] == 0:
		op = "c"
	case random.IntN(2) == 0:
		op, version = "d", versions[id]
	}
	if s.hasPositions && op != "u" {
		version = 1
	}
	c.event(op, fmt.Sprint(`"id":`, id), fmt.Sprint(`"v":`, version))
	versions[id] = version
	if op == "d" {
		delete(versions, id)
	}
}

func (r *ingestRig) changelogEnds() (sum int64) {
	table, err := r.tables.DescribeTable(r.ctx, "rows")
	require.NoError(r.t, err)
	for _, b := range table.Buckets {
		state, err := r.tables.DescribeBucket(r.ctx, b.Bucket)
		require.NoError(r.t, err)
		sum += state.HighWatermark
	}
	return sum
}

func TestIngest_RepeatedEventsLeaveTheRowsOfTheSourceOrAWarning(t *testing.T) {
	for seed := range sweep.Seeds(t, sweep.Count(8, 160)) {
		source := repeatingSource{hasPositions: seed&1 != 0, hasSchemas: seed&2 != 0, restarts: seed&4 != 0}
		t.Run(fmt.Sprintf("%d %+v", seed, source), func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) { source.check(t, rand.New(rand.NewPCG(seed, 0))) })
		})
	}
}

func TestIngest_AnInsertThatARepeatedTombstoneBlocksIsAnError(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		spec := versionedDeletes("")
		spec.OnError = protocol.OnErrorPause
		create := func(ctx context.Context) {
			r.must(r.tables.CreateIngestion(ctx, protocol.CreateIngestion{IngestionSpec: spec}))
		}
		require.Contains(t, warningsOf(r.ctx, create), "if it is sent again")
		r.produce(0, `{"id":1,"v":1}`, "1=", `{"id":1,"v":3}`, "1=", `{"id":1,"v":3}`, `{"id":1,"v":2}`, `{"id":2,"v":1}`)
		require.Contains(t, r.warnings(), "lacks 1 record ")
		require.Equal(t, []string{`{"id":2,"v":1}`}, r.read("rows"))
		r.replay()
		require.Equal(t, []string{`{"offset":4,"reason_code":"blocked_by_delete"}`}, r.read("rows_errors", "offset", "reason_code"))
		r.produce(0, `{"id":1,"v":4}`)
		r.caughtUp()
		r.replay()
		require.Empty(t, r.warnings())
	})
}

func TestIngest_AReplayBringsBackNoRowWhoseDeleteTookALowerVersion(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(narrow(t, versionedDeletes("").Options))
		r.produce(0, `{"id":1,"v":1,"n":1}`, `{"id":1,"v":2,"n":1000}`, "1=")
		r.caughtUp()
		r.widen("n int64")
		require.EqualValues(t, 1, r.replay().Superseded)
		require.Empty(t, r.read("rows"))
	})
}

func TestIngest_ARebuildRemembersEachDeleteAsLongAsTheTableDid(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		spec := versionedDeletes("")
		spec.Options.DeleteRetentionMs = 20_000
		r.create(spec)
		store := func(values ...string) {
			for _, value := range values {
				r.produce(0, value)
				r.caughtUp()
			}
		}
		expire := func() { <-time.After(21 * time.Second) }
		store(`{"id":1,"v":5}`, "1=")
		expire()
		store(`{"id":1,"v":1}`, `{"id":2,"v":5}`, `{"id":3,"v":5}`, `{"id":4,"v":5}`, "2=", "3=", "4=", `{"id":2,"v":4}`, `{"id":3,"v":4}`)
		expire()
		for range 2 {
			r.rebuild(protocol.RebuildIngestion{Buckets: 1}, `{}`, protocol.RebuildDone)
			require.Equal(t, []string{`{"id":1,"v":1}`}, r.read("rows"))
		}
		store(`{"id":4,"v":1}`)
		require.Equal(t, []string{`{"id":1,"v":1}`, `{"id":4,"v":1}`}, r.read("rows"))
	})
}
