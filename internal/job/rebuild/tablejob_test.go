package rebuild

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/job/jobs"
	"github.com/tidemark-io/tidemark/internal/job/tablejob"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/registry/registrytest"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

func newEnv(t *testing.T) (*tablejob.Env, *bytes.Buffer) {
	var lines bytes.Buffer
	log := registrytest.Log(t, meta.NewestLevel)
	catalog := tablecatalog.New(log, tablecatalog.Options{})
	return &tablejob.Env{Meta: log, Catalog: catalog, Log: slog.New(slog.NewTextHandler(&lines, nil))}, &lines
}

func TestAnUpdateIsPreparedAgainAfterEachConflictAndAuditedOnce(t *testing.T) {
	env, lines := newEnv(t)
	ctx := t.Context()
	tries := 0
	err := jobs.Update(func() (jobs.Edit, error) {
		tries++
		var count int
		version, err := jobrecord.Read(env.Meta.View(), "job", &count)
		require.NoError(t, err)
		if tries < 3 { // another user is first
			_, err = env.Meta.Do(ctx, jobrecord.Put("job", count+10))
		}
		return jobs.Edit{Audit: func() { env.Audit(ctx, "replace table", "v", "") }, Store: func() error {
			if tries == 1 {
				_, err := jobrecord.Swap(ctx, env.Meta, "job", version, count+1, tablejob.Conflict("changed"))
				return err
			}
			return env.Commit(ctx, tablejob.Replace("job", version, count+1))
		}}, err
	})
	require.NoError(t, err)
	stored, _ := env.Meta.View().Get("job")
	require.Equal(t, "21", string(stored.Value))
	require.Equal(t, 1, strings.Count(lines.String(), `msg="admin action" action="replace table" name=v user=`))
}

func TestAnUpdateEndsAtAnyOtherErrorAndIsAuditedOnlyIfPrepared(t *testing.T) {
	env, lines := newEnv(t)
	refused := tableservice.Errorf(tableservice.Aborted, "a truncation is under way")
	edit := jobs.Edit{Audit: func() { env.Audit(t.Context(), "pause", "i", "d") }, Store: func() error { return refused }}
	require.ErrorIs(t, jobs.Update(func() (jobs.Edit, error) { return edit, refused }), refused)
	require.Empty(t, lines.String())
	require.ErrorIs(t, jobs.Update(func() (jobs.Edit, error) { return edit, nil }), refused)
	require.Contains(t, lines.String(), "action=pause name=i detail=d user=")
}

func TestAnErrorIsTransientUnlessItNeedsAUser(t *testing.T) {
	require.True(t, tablejob.IsTransient(tablejob.Conflict("changed")))
	require.True(t, tablejob.IsTransient(errors.New("a worker has ended")))
	require.False(t, tablejob.IsTransient(tableservice.Errorf(tableservice.DataLoss, "lost")))
	lasting := tablejob.Lasting(tableservice.Errorf(tableservice.NotFound, "dropped"))
	require.False(t, tablejob.IsTransient(errors.Join(errors.New("storing"), lasting)))
	require.Equal(t, tableservice.NotFound, tableservice.KindOf(lasting))
}
