package kvtablet

import (
	"math"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestRowsArePackedOnlyOnceAllNodesCanReadThem(t *testing.T) {
	r := newRig(t, "", protocol.Options{Aggregates: map[string]string{"n": "sum"}})
	var upgraded atomic.Bool
	r.options.MayPack = upgraded.Load
	check := func(rows string, packed ...bool) {
		t.Helper()
		require.NoError(t, r.Trim(t.Context(), r.options.Log.HighWatermark()))
		require.NoError(t, r.reopen())
		var stored []bool
		require.NoError(t, r.rows.iterate(r.rows.currentRows, func(it *iterator) error {
			for ok := it.First(); ok; ok = it.Next() {
				stored = append(stored, isPacked(it.Value()))
			}
			return nil
		}))
		require.Equal(t, packed, stored)
		require.Equal(t, rows, r.current())
		for range 2 { // from Pebble, then from the row cache
			found, err := r.Lookup(r.batch("k", `[1] [2]`).Rows, MaxResultBytes)
			require.NoError(t, err)
			require.Equal(t, rows, arrowtest.Text(found))
		}
	}
	require.NoError(t, r.reopen())
	r.upsert("k n s", `[1,1,"a"] [2,-500,""]`)
	check(`[1,1,"a"] [2,-500,""]`, false, false)
	r.upsert("k n", `[1,1]`)
	check(`[1,2,"a"] [2,-500,""]`, false, false)
	upgraded.Store(true)
	r.upsert("k n", `[2,-500]`)
	check(`[1,2,"a"] [2,-1000,""]`, false, true)

	scan, err := r.Scan()
	require.NoError(t, err)
	defer scan.Close()
	encoded, err := scan.NextEncoded(2)
	require.NoError(t, err)
	defer encoded.Release()
	encoded.Keep([]int32{1})
	rows, err := encoded.Decode(version.At([]int{1}))
	require.NoError(t, err)
	require.Equal(t, `[-1000]`, arrowtest.Text(rows))
}

func TestPackingNeverMakesOrChangesATombstone(t *testing.T) {
	zero := make([]byte, 8)
	for _, value := range [][]byte{
		rowcodec.AppendCell(startValue(nil, math.MaxInt16-1), zero),
		rowcodec.AppendCell(startValue(nil, math.MaxInt16), zero),
		newTombstone(1, 0, 1, 0, zero),
	} {
		stored := new(packer).pack([]entry{{value: value}})[0].value
		require.Equal(t, isTombstone(value), isTombstone(stored))
		require.Equal(t, value, new(unpacker).plain(stored))
	}
}
