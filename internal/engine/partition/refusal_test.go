package partition

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTooFewReplicasAreNotCalledAFaultOfTheDisk(t *testing.T) {
	require.Equal(t, "not enough replicas", refusalReason(ErrNotEnoughReplicas))
	require.Equal(t, "storage", refusalReason(ErrStorage))
}
