package records

import (
	"encoding/hex"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
)

func TestTheRecordOfUptimeKeepsItsFormat(t *testing.T) {
	record := coordinator.UptimeRecord{Periods: []coordinator.Period{{FromMs: 1, ToMs: 2}}}
	key, value, err := Encode(record)
	require.NoError(t, err)
	require.Equal(t, "TU", string(key))
	require.Equal(t, "0000"+"02"+"0000000000000001"+"0000000000000002", hex.EncodeToString(value))

	decoded, err := Decode(key, value)
	require.NoError(t, err)
	require.Equal(t, record, decoded)
	_, err = Decode(key, value[:len(value)-1])
	require.ErrorIs(t, err, ErrMalformed)
}
