package meta

import (
	"encoding/hex"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
)

func TestOnlyReservedObjectsAreReleased(t *testing.T) {
	s := Empty()
	s.prepared = treeSet(treeSet(s.prepared, 1, 1000), 2, 1000)
	s, results := s.Apply(1, Entry{Commands: []Command{ReleasePrepared{Objects: []catalog.ObjectID{1, 1, 3}}}})
	require.EqualValues(t, 1, results[0].Count)
	require.False(t, s.IsPrepared(1))
	require.True(t, s.IsPrepared(2))
	require.Equal(t, 1, treeLen(s.destroyed))
}

func TestTheStoredFormOfAReleaseStays(t *testing.T) {
	release := ReleasePrepared{Objects: []catalog.ObjectID{7}}
	encoded, err := encodeCommand(release)
	require.NoError(t, err)
	require.Equal(t, "19"+"01000000"+"0700000000000000", hex.EncodeToString(encoded))
	require.Equal(t, Command(release), decodeCommand(&reader{b: encoded}))
}
