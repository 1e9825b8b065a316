package partition

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAConditionalMarkerEndsOnlyATransactionThatBeganBelowItsOffset(t *testing.T) {
	d := newDisk(t)
	l := d.open(0)
	transact(t, l, 7, 0, "first", marker(7, true))
	transact(t, l, 7, 1, "second", nil)
	settle(t, l)
	_, err := l.AppendMarker(t.Context(), Marker{ProducerID: 7, Commit: true, OpenedBelow: 2}, d.epoch)
	require.ErrorIs(t, err, ErrInvalidTxnState)
	require.EqualValues(t, 2, l.Offsets().LastStable)

	appended, err := l.AppendMarker(t.Context(), Marker{ProducerID: 7, Commit: true, OpenedBelow: 3}, d.epoch)
	require.NoError(t, err)
	require.NoError(t, appended.Wait(t.Context()))
	require.EqualValues(t, 4, l.Offsets().LastStable)
	require.NoError(t, d.stop())
}
