package ingest

import (
	"context"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/job/tablejob"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/testing/orders"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

type anyone struct{ tablejob.Identities }

func (anyone) Identify(*auth.Session) (none security.Identity) { return none }

// A runs the pattern's worker, and B serves the user.
func TestEveryOrderOfANewMemberAndTheResumeOfItsPattern(t *testing.T) {
	orders.Explore(t, orders.Bound{Faults: 2}, func(w *orders.World) {
		metadata := metatest.NewMemory("test")
		connect := func(node string) *Service {
			log := w.OpenLog(node, metadata)
			s := New(Options{Env: tablejob.Env{
				Meta: log, Catalog: tablecatalog.New(log, tablecatalog.Options{}), Identities: anyone{}, Log: slog.New(slog.DiscardHandler),
			}})
			s.lifecycle.Describe = nil // which needs a broker
			return s
		}
		owner, server := connect("A"), connect("B")
		addMember := func(ctx context.Context) error {
			pattern, err := owner.definitions.find(ctx, "i")
			require.NoError(w.T, err)
			members, err := owner.definitions.matches(ctx, pattern)
			require.NoError(w.T, err)
			if owner.definitions.checkAbsent(members[0]) != nil {
				return nil
			}
			return owner.definitions.store(ctx, members[0])
		}
		w.Prepare("a topic appears during the pause", func(ctx context.Context) {
			member, err := meta.Join(ctx, owner.o.Meta, meta.MemberOptions{})
			require.NoError(w.T, err)
			defer member.Close()
			require.NoError(w.T, member.Upgrade(ctx))
			d := &definition{IngestionSpec: protocol.IngestionSpec{Name: "i", Topics: "t", Table: "db.rows"}, Paused: true}
			require.NoError(w.T, owner.o.Meta.DoAll(ctx, jobrecord.Put(d.key(), d), meta.CreateTopic{ID: meta.TopicID{1}, Name: "t", Partitions: 1}))
		})
		var answer error
		resume := protocol.ResumeIngestion{Named: protocol.Named{Name: "i"}}
		w.Step("A", "creates its member", func(ctx context.Context) { _ = addMember(ctx) }) // the next pass repeats it
		w.Step("B", "resumes the pattern", func(ctx context.Context) { _, answer = server.Resume(ctx, resume) })
		w.Settle()
		w.Prepare("the worker makes another pass", func(ctx context.Context) {
			require.NoError(w.T, addMember(ctx))
			member, err := owner.definitions.find(ctx, memberName("i", "t"))
			require.NoError(w.T, err)
			if member.Paused && (answer == nil || !w.HasSchedule()) {
				w.Failf("the member is paused after the answer %v", answer)
			}
		})
	})
}
