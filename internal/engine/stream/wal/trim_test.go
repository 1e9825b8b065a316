package wal

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
)

// ledgerGroup is a group at a window: the records in the order of submission, each given as its stream.
func ledgerGroup(window, trim int64, streams ...catalog.StreamID) *Group {
	g := &Group{Window: window * format.Window, trim: trim}
	for i, id := range streams {
		record := format.Record{Stream: id, Base: int64(i), Count: 1}
		if id == -1 {
			record = format.Sentinel()
		}
		g.Items = append(g.Items, &walItem{record: record})
	}
	offset := g.Window
	for _, item := range g.byPlace() {
		item.offset = offset
		offset += int64(format.FrameLen(item.record))
	}
	return g
}

const ledgerFrame = format.FrameHeaderSize + format.RecordHeaderSize

func TestF07_ATrimOffsetOnlyCoversObjectsThatAreCommittedWhole(t *testing.T) {
	l := newWALLedger()
	g := ledgerGroup(0, -1, 2, 1, 3) // frames lie as 1, 2, 3; acknowledged as 2, 1, 3
	l.stored(g, time.Time{})
	offset := func(i int) int64 { return g.Items[i].offset }
	require.Equal(t, []int64{ledgerFrame, 0, 2 * ledgerFrame}, []int64{offset(0), offset(1), offset(2)})

	trim, moved := l.committed(offset(0)) // the record of stream 1 lies below it and is not committed
	require.Equal(t, []any{int64(-1), false}, []any{trim, moved})
	trim, moved = l.committed(offset(1))
	require.Equal(t, []any{int64(-1), false}, []any{trim, moved})
	trim, moved = l.committed(offset(2))
	require.Equal(t, []any{offset(2), true}, []any{trim, moved})
	_, moved = l.committed(offset(2))
	require.False(t, moved)
}

func TestWAL19_TheTrimOffsetIsTheNewestDataRecordsAndNeverASentinels(t *testing.T) {
	l := newWALLedger()
	l.stored(ledgerGroup(0, -1, 1), time.Time{})
	l.stored(ledgerGroup(1, -1, -1), time.Time{})
	l.stored(ledgerGroup(2, -1, -1, 1), time.Time{})
	l.stored(ledgerGroup(3, -1, 1), time.Time{})
	trim, moved := l.committed(2*format.Window + ledgerFrame)
	require.Equal(t, []any{int64(2*format.Window + ledgerFrame), true}, []any{trim, moved})
	l = newWALLedger()
	l.stored(ledgerGroup(0, -1, 1), time.Time{})
	l.stored(ledgerGroup(1, -1, -1), time.Time{})
	l.stored(ledgerGroup(2, -1, 1, 2), time.Time{})
	trim, moved = l.committed(2 * format.Window)
	require.Equal(t, []any{int64(0), true}, []any{trim, moved}, "a sentinel's offset does not count, nor half an object")
}

func TestWAL21_WAL22_OnlyWhatALaterAcknowledgedObjectCoversMayGo(t *testing.T) {
	l := newWALLedger()
	l.first = 99 * format.Window // an object that is not looked at here
	l.stored(ledgerGroup(0, -1, 1), time.Time{})
	l.stored(ledgerGroup(1, -1, 1), time.Time{})
	l.committed(format.Window)
	require.Empty(t, l.deletable(), "nothing carries the trim offset")
	l.stored(ledgerGroup(2, 0, 1), time.Time{})
	require.Equal(t, []int64{0}, l.deletable())
	l.stored(ledgerGroup(3, format.Window, -1), time.Time{})
	require.Equal(t, []int64{0, format.Window}, l.deletable())
	l.deleted([]int64{format.Window})
	require.Equal(t, []int64{0}, l.deletable())
	l.deleted([]int64{0})
	l.committed(2 * format.Window)
	l.stored(ledgerGroup(4, 2*format.Window, -1), time.Time{})
	require.Equal(t, []int64{2 * format.Window}, l.deletable(), "the sentinel lies above the trim offset, and the newest stays")
	l.stored(ledgerGroup(5, 2*format.Window, 1), time.Time{})
	l.committed(5 * format.Window)
	l.stored(ledgerGroup(6, 5*format.Window, 1), time.Time{})
	require.Equal(t, []int64{2 * format.Window, 3 * format.Window, 4 * format.Window, 5 * format.Window}, l.deletable())
}

// TestF45_TheFirstObjectOfAnEpochStays: whoever begins the same epoch meets it.
func TestF45_TheFirstObjectOfAnEpochStays(t *testing.T) {
	l := newWALLedger()
	for window := range int64(3) {
		l.stored(ledgerGroup(7+window, 8*format.Window, 1), time.Time{})
	}
	require.Equal(t, []int64{8 * format.Window}, l.deletable())
	l.deleted([]int64{8 * format.Window})
	require.Empty(t, l.deletable())
}

func TestABarrierTrimsOnlyObjectsThatWereStoredBeforeTheLastProof(t *testing.T) {
	l, proof := newWALLedger(), time.Unix(100, 0)
	for window := range int64(4) {
		l.stored(ledgerGroup(window, -1, -1), proof.Add(time.Duration(window-1)))
	}
	require.EqualValues(t, format.Window, l.skipEmpty(proof))
	require.EqualValues(t, 3*format.Window, l.skipEmpty(proof.Add(time.Second)))
}
