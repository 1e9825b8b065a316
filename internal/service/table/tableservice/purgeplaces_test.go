package tableservice

import (
	"context"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

func TestAPurgeSaysThatEtcdKeepsTheErrorsOfJobs(t *testing.T) {
	notes := func(etcdKeepsHistory bool, copies ...Copy) string {
		find := func(context.Context, *tablecatalog.Table) ([]Copy, error) { return copies, nil }
		p := &purge{purges: &Purges{hooks: new(Hooks)}, caller: t.Context(), etcdKeepsHistory: etcdKeepsHistory}
		p.purges.hooks.Copies.Add(find)
		require.NoError(t, p.nameCopies(t.Context()))
		return strings.Join(p.result.Notes, "\n")
	}
	topic := Copy{What: "a topic has copies"}
	require.Contains(t, notes(true, topic), "etcd keeps any former errors")
	require.Equal(t, topic.What, notes(false, topic))
	require.Empty(t, notes(true))
}
