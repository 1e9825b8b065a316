package jobs

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/service/registry/registrytest"
)

var errNoJob = errors.New("no such job")

type testDefinition struct {
	jobrecord.Record
	Name   string
	Paused bool
	Rate   int
}

func (d *testDefinition) SetPaused(isPaused bool) bool {
	isChanged := d.Paused != isPaused
	d.Paused = isPaused
	return isChanged
}

type lifecycleRig struct {
	Lifecycle[*testDefinition, *testDefinition]
	log     *meta.Log
	audited []string
}

// newLifecycleRig stores some jobs. The members of "a" are those that begin with "a/".
func newLifecycleRig(t *testing.T, names ...string) *lifecycleRig {
	r := &lifecycleRig{log: registrytest.Log(t, meta.NewestLevel)}
	r.Kind = "job"
	r.Find = func(_ context.Context, name string) (*testDefinition, error) {
		d := &testDefinition{}
		if found, err := jobrecord.Load(r.log.View(), name, d); !found {
			return nil, errors.Join(errNoJob, err)
		}
		return d, nil
	}
	r.Store = func(ctx context.Context, d *testDefinition) error {
		return jobrecord.Save(ctx, r.log, d.Name, d, jobrecord.Conflict(errors.New("changed")))
	}
	r.Audit = func(_ context.Context, action string, d *testDefinition) {
		r.audited = append(r.audited, action+" "+d.Name)
	}
	r.Describe = func(ctx context.Context, d *testDefinition) (*testDefinition, error) { return r.Find(ctx, d.Name) }
	r.Members = func(d *testDefinition) (members []string) {
		for key := range r.log.View().List(d.Name + "/") {
			members = append(members, key)
		}
		return members
	}
	for _, name := range names {
		require.NoError(t, r.Store(t.Context(), &testDefinition{Name: name}))
	}
	return r
}

func (r *lifecycleRig) remove(ctx context.Context, d *testDefinition) error {
	return jobrecord.Remove(ctx, r.log, d.Name)
}

func TestASecondPauseStoresNothingButEveryResumeRestartsTheJob(t *testing.T) {
	r := newLifecycleRig(t, "a")
	last, err := r.Pause(t.Context(), "a")
	require.NoError(t, err)
	require.True(t, last.Paused)
	again, err := r.Pause(t.Context(), "a")
	require.NoError(t, err)
	require.Equal(t, last, again)

	for range 2 {
		resumed, err := r.Resume(t.Context(), "a", func(d *testDefinition) error {
			require.Equal(t, last.Paused, d.Paused, "the options apply before the pause ends")
			return nil
		})
		require.NoError(t, err)
		require.False(t, resumed.Paused)
		require.Greater(t, resumed.Version, last.Version)
		last = resumed
	}
}

func TestAnAlterationKeepsAConcurrentPauseAndIsAuditedOnce(t *testing.T) {
	r := newLifecycleRig(t, "a")
	altered, err := r.Alter(t.Context(), "a", func(d *testDefinition) (err error) {
		if !d.Paused {
			_, err = r.Pause(t.Context(), "a")
		}
		d.Rate++
		return err
	})
	require.NoError(t, err)
	require.True(t, altered.Paused)
	require.Equal(t, 1, altered.Rate)
	require.Equal(t, []string{"pause job a", "alter job a"}, r.audited)
}

func TestAnAlterationDoesNotBringBackAJobThatWasJustDeleted(t *testing.T) {
	r := newLifecycleRig(t, "a")
	_, err := r.Alter(t.Context(), "a", func(*testDefinition) error {
		_, err := r.Delete(t.Context(), "a", r.remove)
		return err
	})
	require.ErrorIs(t, err, errNoJob)
	require.Empty(t, jobrecord.Names(r.log.View(), "a"))
}

func TestARefusedEditIsNeitherAuditedNorStored(t *testing.T) {
	r := newLifecycleRig(t, "a", "a/1")
	before := r.log.View().Index()
	refused := errors.New("refused")
	_, err := r.Resume(t.Context(), "a", func(*testDefinition) error { return refused })
	require.Equal(t, refused, err)
	require.Empty(t, r.audited)
	require.Equal(t, before, r.log.View().Index())
}

func TestAnActionReachesEveryMemberAndNamesThoseThatFail(t *testing.T) {
	r := newLifecycleRig(t, "a", "a/1", "a/2", "a/3")
	_, err := r.Delete(t.Context(), "a", func(ctx context.Context, d *testDefinition) error {
		if d.Name == "a/1" {
			require.NoError(t, jobrecord.Remove(ctx, r.log, "a/2")) // as its own worker might
			return errors.New("refused")
		}
		return r.remove(ctx, d)
	})
	require.EqualError(t, err, "a/1: refused")
	require.Equal(t, []string{"/1"}, jobrecord.Names(r.log.View(), "a"))
}

func TestAWaitEndsAtAChangeOfTheMetadataOrWithItsContext(t *testing.T) {
	log := registrytest.Log(t, meta.NewestLevel)
	never := backoff.Policy{Min: time.Hour, Max: time.Hour}
	require.NoError(t, Await(t.Context(), log, never, func() (bool, error) {
		if _, exists := log.View().Get("job"); exists {
			return true, nil
		}
		_, err := log.Do(t.Context(), jobrecord.Put("job", 1))
		return false, err
	}))

	stopped := errors.New("stopped")
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(stopped)
	require.ErrorIs(t, Await(ctx, log, never, func() (bool, error) { return false, nil }), stopped)
	require.NoError(t, Await(ctx, log, never, func() (bool, error) { return true, nil }))
}
