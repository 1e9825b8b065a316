package meta

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestObjectIDsOnlyRise(t *testing.T) {
	encoded, err := Entry{Commands: []Command{
		RaiseObjectIDs{Next: 5000}, RaiseObjectIDs{Next: 10}, RaiseObjectIDs{Next: maxRaisedObjectID + 1},
	}}.Encode()
	require.NoError(t, err)
	entry, err := DecodeEntry(encoded)
	require.NoError(t, err)
	s := *Empty()
	s.level = LevelRecovery
	raised, results := s.Apply(1, entry)
	require.EqualValues(t, 5000, raised.NextObject())
	require.Equal(t, InvalidArgument, results[2].Code)
	require.Equal(t, LevelRecovery, levelOf(RaiseObjectIDs{}))
}
