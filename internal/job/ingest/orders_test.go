package ingest

import (
	"context"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/job/tablejob"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/registry/registrytest"
	"github.com/tidemark-io/tidemark/internal/service/security"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/policy"
	"github.com/tidemark-io/tidemark/internal/testing/orders"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

type anyone struct{ tablejob.Identities }

func (anyone) Identify(*auth.Session) (none security.Identity) { return none }

// newBareService returns one that has only the metadata.
func newBareService(log *meta.Log) *Service {
	s := New(Options{Env: tablejob.Env{
		Meta: log, Catalog: tablecatalog.New(log, tablecatalog.Options{}), Identities: anyone{}, Log: slog.New(slog.DiscardHandler), Now: time.Now,
	}})
	s.lifecycle.Describe = nil // which needs a broker
	return s
}

// A worker may store rows under any settings that it gets to see, also those of an alteration that was reported as failed.
func TestEveryOrderOfAlterationsKeepsTheSettingsForAReplay(t *testing.T) {
	orders.Explore(t, orders.Bound{Faults: 2}, func(w *orders.World) {
		metadata := metatest.NewMemory("test")
		a, b := newBareService(w.OpenLog("A", metadata)), newBareService(w.OpenLog("B", metadata))
		w.Prepare("an ingestion has a table", func(ctx context.Context) {
			member, err := meta.Join(ctx, a.o.Meta, meta.MemberOptions{})
			require.NoError(w.T, err)
			defer member.Close()
			require.NoError(w.T, member.Upgrade(ctx))
			d := &definition{Name: "i", Topic: "t", Table: "db.rows", Exclude: []string{"first"}, TableID: 1}
			require.NoError(w.T, a.definitions.store(ctx, d))
		})
		inForce := make([]string, 5) // each step has an element of its own
		inForce[0] = "first"
		alter := func(s *Service, at int, field string) func(context.Context) {
			return func(ctx context.Context) {
				if _, err := s.Alter(ctx, excluding(field)); err == nil {
					inForce[at] = field
				}
			}
		}
		w.Step("A", "alters it", alter(a, 1, "second"))
		w.Step("B", "alters it", alter(b, 2, "third"))
		w.Step("B", "starts a worker", func(ctx context.Context) {
			if d, err := b.definitions.find(ctx, "i"); err == nil {
				inForce[3] = d.Exclude[0]
			}
		})
		w.Step("A", "alters it again", alter(a, 4, "fourth"))
		w.Settle()
		w.Prepare("a replay begins", func(ctx context.Context) {
			d, err := a.definitions.find(ctx, "i")
			require.NoError(w.T, err)
			known := slices.Clone(d.Exclude)
			if d.FormerSettings != nil {
				for _, settings := range d.FormerSettings.Keys {
					known = append(known, settings.Exclude...)
				}
			}
			for _, field := range inForce {
				if (field != "" || !w.HasSchedule()) && !slices.Contains(known, field) {
					w.Failf("the replay knows the exclusions %q, and not %q", known, field)
				}
			}
		})
	})
}

// A runs the pattern's worker, and B serves the user.
func TestEveryOrderOfANewMemberAndTheResumeOfItsPattern(t *testing.T) {
	orders.Explore(t, orders.Bound{Faults: 2}, func(w *orders.World) {
		metadata := metatest.NewMemory("test")
		owner, server := newBareService(w.OpenLog("A", metadata)), newBareService(w.OpenLog("B", metadata))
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

// underACLs gives every creator the rights of User:a.
type underACLs struct {
	anyone
	rights *policy.Store
}

func (u underACLs) SessionOf(security.Identity) *auth.Session {
	return &auth.Session{Principal: "User:a", Authorizer: &auth.Authorizer{ACLs: u.rights.ACLs, IsSuper: func(string) bool { return false }}}
}

// A node applies a grant to its ACLs a moment after its metadata has it.
func TestEveryOrderOfAGrantAndALookAtAPatternsHold(t *testing.T) {
	orders.Explore(t, orders.Bound{Faults: 2}, func(w *orders.World) {
		log := registrytest.Log(w.T, meta.NewestLevel)
		openPolicy := func() *policy.Store {
			rights, err := policy.Open(log, slog.New(slog.DiscardHandler))
			require.NoError(w.T, err)
			return rights
		}
		rights, topic := openPolicy(), meta.TopicID{1}
		positions := NewPositions(log, underACLs{rights: rights})
		pattern := &definition{Name: "p", Topics: "t", Table: "rows", Source: 1}
		require.NoError(w.T, log.DoAll(w.T.Context(), jobrecord.Put(pattern.key(), pattern), meta.CreateTopic{ID: topic, Name: "t", Partitions: 1}))
		require.False(w.T, positions.HasReaders(topic))

		w.Prepare("the creator is allowed to read the topic", func(ctx context.Context) {
			grant := auth.ACL{
				Type: auth.TopicResource, Name: "t", Pattern: auth.Literal, Principal: "User:a", Host: auth.Wildcard,
				Operation: auth.Read, Permission: auth.Allow,
			}
			require.NoError(w.T, openPolicy().Apply(ctx, "admin", auth.Change{CreateACLs: []auth.ACL{grant}}))
		})
		w.Step("A", "refreshes its ACLs", func(ctx context.Context) {
			require.NoError(w.T, w.Call(ctx, orders.Request{Process: "A", Operation: "refresh", Kinds: []orders.Kind{orders.Delay}}))
			require.NoError(w.T, rights.Refresh())
		})
		w.Step("retention", "looks at the hold", func(context.Context) { positions.HasReaders(topic) })
		w.Settle()
		if !positions.HasReaders(topic) {
			w.Failf("the pattern does not hold the topic")
		}
	})
}
