package kvtablet

import (
	"bytes"
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestUnpackedRowsOfAnEarlierReleaseAreReadAndUpdated(t *testing.T) {
	r := newRig(t, "", protocol.Options{Aggregates: map[string]string{"n": "sum"}})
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
	r.upsert("k n s", `[1,2,"a"] [2,-500,""]`)
	var unpacked []entry
	require.NoError(t, r.rows.iterate(r.rows.currentRows, func(it *iterator) error {
		for ok := it.First(); ok; ok = it.Next() {
			unpacked = append(unpacked, entry{key: bytes.Clone(it.Key()), value: bytes.Clone(new(unpacker).plain(it.Value()))})
		}
		return nil
	}))
	r.rows.applying.Lock()
	r.rows.addToBuffer(unpacked, hashKeys(unpacked))
	r.rows.applying.Unlock()
	check(`[1,2,"a"] [2,-500,""]`, false, false)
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
