package flights

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/service/security/authtest"
	"github.com/tidemark-io/tidemark/interop/server"
)

func TestPlainViewsOnEveryInterface(t *testing.T) {
	newWorkspace(t).run(install.Python("sql/test_plain_views.py"))
}

func TestPlainViewsHaveTheRightsOfTheirReaders(t *testing.T) {
	s, err := server.StartSecuredTidemark(t.Context(), binary, t.TempDir(), sqlPython("venv")...)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Kill()) })
	certificate := func(user string) string { return s.CA.Issue(user, authtest.Year).File }
	w := workspace{s.Server, t, t.TempDir(), nil}
	w.run(install.Python("sql/plain_view_rights.py", s.Flight, s.CA.File, certificate("admin"), certificate("alice")))
}

func TestPlainViewsSurviveARecoveryFromTheStore(t *testing.T) {
	store := "file://" + t.TempDir()
	w := newWorkspace(t, "--store", store)
	recoverFromStore := func() {
		require.NoError(t, w.Kill())
		require.NoError(t, os.RemoveAll(w.DataDir()))
		w.tidemark("", "recover", "--store", store, "--data-dir", w.DataDir(), "--execute")
		require.NoError(t, w.Start(t.Context()))
	}
	w.tidemark("", "sql", "create view factor as select 2 as f") // before any table has put the store to use
	recoverFromStore()
	w.tidemark("id,total\n1,5\n2,7\n", "write", "orders", "--create", "--primary-key=id")
	w.tidemark("", "sql", "create materialized view sales as select sum(total * f) as total from orders, factor")
	w.tidemark("", "view", "pause", "sales")
	w.tidemark("", "sql", "create or replace view factor as select 3 as f")
	recoverFromStore()
	w.tidemark("", "view", "resume", "sales")
	w.awaitView("sales")
	require.Equal(t, "f,total\n3,36\n", w.tidemark("", "sql", "select * from factor, sales", "--format=csv"))
}
