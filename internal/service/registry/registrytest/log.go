// Package registrytest gives tests a metadata log for a registry.
package registrytest

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
)

// Log returns an empty log in memory at a level. It is closed with the test.
func Log(t testing.TB, level meta.Level) *meta.Log {
	backend, err := metatest.NewMemory("registry").Open()
	require.NoError(t, err)
	log, err := meta.Open(t.Context(), backend, meta.Options{Node: 1})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, log.Close()) })
	member, err := meta.Join(t.Context(), log, meta.MemberOptions{})
	require.NoError(t, err)
	if level == meta.NewestLevel {
		require.NoError(t, member.Upgrade(t.Context()))
	}
	member.Close()
	return log
}
