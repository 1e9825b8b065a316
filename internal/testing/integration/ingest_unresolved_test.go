package integration

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// warnings returns those of a read once the ingestion has caught up.
func (r *ingestRig) warnings() string {
	r.caughtUp()
	return warningsOf(r.ctx, func(ctx context.Context) { r.must(r.tables.Count(ctx, "rows", "")) })
}

func TestIngest_ReadsWarnOfErrorsUntilTheyAreReplayedOrAccepted(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(narrow(t, protocol.Options{PrimaryKey: []string{"k"}}))
		r.produce(0, `{"k":1,"n":1000}`, `{"k":1,"n":1}`, `{"k":2,"n":1000}`, `{"k":3,"n":100000}`)
		require.Contains(t, r.warnings(), "lacks 3 records")
		r.widen("n int16")
		r.replay()
		require.Contains(t, r.warnings(), "lacks 1 record ", "one is stored, and one superseded")
		r.must(r.tables.AcceptIngestion(r.ctx, "i"))
		require.Empty(t, r.warnings())
		r.replay()
		require.Empty(t, r.warnings())

		r.produce(0, "garbage")
		require.Contains(t, r.warnings(), "'tidemark ingest accept i'")
		r.widen("n int64")
		require.EqualValues(t, 2, r.replay().Moved)
		r.Stop()
		r.start()
		require.Contains(t, r.warnings(), "lacks 1 record ", "storing an accepted record resolves no other")
		r.rebuild(protocol.RebuildIngestion{}, `{}`, protocol.RebuildDone)
		require.Contains(t, r.warnings(), "lacks 1 record ")
	})
}

func TestIngest_UnresolvedRecordsOutliveANewStartAndAreCountedOnce(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(protocol.IngestionSpec{})
		r.must(r.tables.PauseIngestion(r.ctx, "i"))
		r.produce(0, `{"n":1}`, `{"n":2}`, `{"n":3}`, "garbage")
		r.deleteRecords(2)
		r.resume(protocol.ResumeIngestion{})
		want := r.warnings()
		require.Regexp(t, "lacks 1 record .* and 2 records that the topic had deleted", want)
		end := protocol.Place{BeforeEnd: new(int64(0))}
		for _, from := range []protocol.Place{end, {}, end} {
			r.resume(protocol.ResumeIngestion{From: &from})
			require.Equal(t, want, r.warnings())
		}
		require.NoError(t, r.tables.DeleteIngestion(r.ctx, "i"))
		r.must(r.tables.CreateIngestion(r.ctx, protocol.CreateIngestion{Name: "i", Topic: "t", Table: "rows", From: end}))
		require.Equal(t, want, r.warnings())
		r.replay()
		require.Equal(t, want, r.warnings())
		require.EqualValues(t, 3, r.caughtUp().Unresolved)
		r.must(r.tables.AcceptIngestion(r.ctx, "i"))
		r.resume(protocol.ResumeIngestion{From: &end})
		require.Empty(t, r.warnings())
	})
}

func TestIngest_OnlyAcceptingEndsTheWarningAboutErrorsThatTheTopicNoLongerHas(t *testing.T) {
	for failure, cause := range map[string]func(*ingestRig){
		"lost records": (*ingestRig).loseRecords,
		"was deleted": func(r *ingestRig) {
			r.must(r.admin.DeleteTopic(r.ctx, "t"))
			r.must(r.admin.CreateTopic(r.ctx, 1, 1, nil, "t"))
		},
	} {
		t.Run(failure, func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				r := newIngestRig(t, 1)
				r.produce(0, `{"n":1}`, "garbage")
				r.create(protocol.IngestionSpec{})
				r.caughtUp()
				cause(r)
				r.stopped(protocol.IngestionFailing, failure)
				for range 2 {
					r.resume(protocol.ResumeIngestion{From: &protocol.Place{}})
					r.replay()
					require.Regexp(t, "lacks 1 record .* cannot replay", r.warnings())
					require.EqualValues(t, 1, r.caughtUp().Unresolved)
				}
				r.must(r.tables.AcceptIngestion(r.ctx, "i"))
				require.Empty(t, r.warnings())
			})
		})
	}
}
