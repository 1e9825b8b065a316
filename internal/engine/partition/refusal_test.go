package partition

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTooFewReplicasAreNotCalledAFaultOfTheDisk(t *testing.T) {
	require.Equal(t, "not enough replicas", refusalReason(ErrNotEnoughReplicas))
	require.Equal(t, "storage", refusalReason(ErrStorage))
}

func TestAnAppendThatASealOvertakesIsNotAcknowledged(t *testing.T) {
	d := newDisk(t)
	l := d.open(0)
	defer func() { require.NoError(t, d.stop()) }()
	l.sealed = func() bool { return l.Offsets().LogEnd > 0 }
	for range 2 {
		_, err := l.Append(t.Context(), one("late"), AppendOptions{ProduceVersion: -1})
		require.ErrorIs(t, err, ErrNotLeader)
		require.EqualValues(t, 1, l.Offsets().LogEnd, "a retry appends nothing")
	}
}
