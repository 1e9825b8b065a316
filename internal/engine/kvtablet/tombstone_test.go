package kvtablet

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

var versioned = protocol.Options{VersionColumn: "n", VersionedDeletes: true, DeleteRetentionMs: time.Hour.Milliseconds()}

func (r *rig) deleteRows(columns, rows string) {
	w := r.batch(columns, rows)
	for range w.Rows.NumRows() {
		w.Changes = append(w.Changes, arrowbatch.Delete)
	}
	require.NoError(r.t, r.submit(w).Wait(r.t.Context()))
}

func TestVersionedChangesGiveTheSameRowsInAnyOrder(t *testing.T) {
	for seed := range sweep.Seeds(t, sweep.Count(2, 5)) {
		random, r := rand.New(rand.NewPCG(seed, 0)), newRig(t, "", versioned).withTinyBuffers()
		const keys = 6
		var written, deleted [keys]int
		for step := range 40 {
			k, n := random.IntN(keys), 1+random.IntN(8)
			if row := fmt.Sprintf("[%d,%d]", k, n); random.IntN(2) == 0 {
				r.upsert("k n", row)
				written[k] = max(written[k], n)
			} else {
				r.deleteRows("k n", row)
				deleted[k] = max(deleted[k], n)
			}
			if step == 15 {
				require.NoError(t, r.Trim(t.Context(), r.options.Log.HighWatermark()))
			}
			if step%10 == 9 {
				require.NoError(t, r.reopen())
			}
			var want []string
			for k := range keys {
				if written[k] > deleted[k] {
					want = append(want, fmt.Sprintf("[%d,%d,null]", k, written[k]))
				}
			}
			require.Equal(t, strings.Join(want, " "), r.current(), "seed %d, step %d", seed, step)
			found, err := r.Lookup(r.batch("k", "[0] [1] [2] [3] [4] [5]").Rows, MaxResultBytes)
			require.NoError(t, err)
			require.EqualValues(t, len(want), found.NumRows())
		}
	}
}

func TestADeleteWithoutAVersionTakesThatOfTheRow(t *testing.T) {
	r := newRig(t, "", versioned)
	r.upsert("k n s", `[1,5,"a"]`)
	r.deleteRows("k", `[1] [2]`)
	r.deleteRows("k n", `[3,7]`)
	r.upsert("k n", `[1,5] [2,1] [3,null]`)
	require.Equal(t, `[2,1,null]`, r.current())
	require.Equal(t, []string{`-D[1,5,"a"]`, `-D[3,7,null]`, `+I[2,1,null]`}, r.changes(1))
}

func TestTombstonesExpireAndTheirNumberStaysBounded(t *testing.T) {
	r := newRig(t, "", versioned).withTinyBuffers()
	var hours atomic.Int64
	r.options.Now = func() time.Time { return time.Unix(hours.Load()*3600, 0) }
	require.NoError(t, r.reopen())
	const perRound = 20
	for round := range 30 {
		var rows string
		for i := range perRound {
			rows += fmt.Sprintf("[%d,9] ", round*perRound+i)
		}
		r.deleteRows("k n", rows)
		hours.Add(2)
	}
	stored := 0
	require.NoError(t, r.rows.iterate(r.rows.currentRows, func(it *iterator) error {
		for ok := it.First(); ok; ok = it.Next() {
			stored++
		}
		return nil
	}))
	require.LessOrEqual(t, stored, 2*perRound)
	r.upsert("k n", `[599,1]`)
	require.Equal(t, `[599,1,null]`, r.current(), "an expired tombstone does not count, swept or not")
}

func TestOmittedColumnsKeepTheirValuesRowByRow(t *testing.T) {
	r := newRig(t, "", protocol.Options{})
	r.upsert("k n s", `[1,1,"a"] [2,2,"b"]`)
	w := r.batch("s k n", `["x",1,null] [null,2,0] ["x",3,3]`)
	w.Omitted = []byte{0b001, 0b100, 0b011} // a key is never omitted
	require.NoError(t, r.submit(w).Wait(t.Context()))
	require.Equal(t, `[1,null,"a"] [2,2,null] [3,3,null]`, r.current())
}
