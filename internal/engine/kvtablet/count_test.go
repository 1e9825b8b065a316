package kvtablet

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// countRows also reports whether the count had to read the rows.
func (r *rig) countRows() (rows int64, read bool) {
	s, err := r.Scan()
	require.NoError(r.t, err)
	defer s.Close()
	rows, err = s.Count(r.t.Context())
	require.NoError(r.t, err)
	return rows, len(s.ranges) == 0
}

// forgetCount rewrites the manifest as 0.2.0 does.
func (r *rig) forgetCount() {
	text, version := r.options.Store.Get("manifest")
	_, err := r.options.Store.Swap(r.t.Context(), "manifest", version, regexp.MustCompile(`,"rows":\d+`).ReplaceAll(text, nil))
	require.NoError(r.t, err)
}

func TestCountsAndLookupsAgreeWithScansThroughWritesAndRecoveries(t *testing.T) {
	const keys = 16
	var allKeys string
	for k := range keys {
		allKeys += fmt.Sprintf("[%d]", k)
	}
	for seed, table := range []protocol.Options{{}, {Merge: protocol.MergeFirst}, {VersionColumn: "n"}, versioned} {
		random, r := rand.New(rand.NewPCG(uint64(seed), 0)), newRig(t, "", table)
		r.options.Env.rows = newRowCache(cacheShards * 400) // too small for half of the rows
		r.withTinyBuffers()
		write := func(step int) *Pending {
			var rows string
			var changes []byte
			for range 1 + random.IntN(6) {
				rows += fmt.Sprintf("[%d,%d,%q]", random.IntN(keys), step+random.IntN(9), strings.Repeat("x", random.IntN(200)))
				changes = append(changes, []byte{arrowbatch.Insert, arrowbatch.UpdateAfter, arrowbatch.UpdateBefore, arrowbatch.Delete}[random.IntN(4)])
			}
			w := r.batch("k n s", rows)
			w.Changes = changes
			return r.submit(w)
		}
		for step := range 60 {
			r.rebuildFilterSoon()
			require.NoError(t, write(step).Wait(t.Context()))
			switch random.IntN(9) {
			case 0:
				require.NoError(t, r.Snapshot(t.Context()))
			case 1:
				r.forgetCount()
				fallthrough
			case 2:
				require.NoError(t, r.reopen())
			case 3: // recovery puts a write that is not durable into the buffer
				gate := faultstore.NewGate(faultstore.Writes)
				r.fixture.Objects.SetInjector(gate.Inject)
				write(step)
				require.NoError(t, r.reopen())
				r.countRows()
				gate.Open()
				require.NoError(t, write(step).Wait(t.Context()))
			case 4:
				r.fixture.Clock.Add(versioned.DeleteRetentionMs + 1)
			case 5:
				continue // so that some counts come long after a recovery
			}
			want := r.current()
			rows, _ := r.countRows()
			require.Len(t, strings.Fields(want), int(rows), "seed %d, step %d", seed, step)
			found, err := r.Lookup(r.batch("k", allKeys).Rows, MaxResultBytes)
			require.NoError(t, err)
			require.Equal(t, want, strings.Join(arrowtest.Lines(found), " "), "seed %d, step %d", seed, step)
		}
	}
}

func TestOnlyTheFirstCountOfAnOlderSnapshotReadsRows(t *testing.T) {
	r := newRig(t, "", protocol.Options{})
	requireCount := func(want int64, wantRead bool) {
		t.Helper()
		rows, read := r.countRows()
		require.Equal(t, want, rows)
		require.Equal(t, wantRead, read)
	}
	r.upsert("k", `[1] [2]`)
	require.NoError(t, r.Snapshot(t.Context()))
	r.upsert("k", `[2] [3]`)
	require.NoError(t, r.reopen())
	requireCount(3, false)

	require.NoError(t, r.Snapshot(t.Context()))
	r.forgetCount()
	require.NoError(t, r.reopen())
	requireCount(3, true)
	requireCount(3, false)
	require.NoError(t, r.Snapshot(t.Context()))
	require.NoError(t, r.reopen())
	requireCount(3, false)

	r.forgetCount()
	require.NoError(t, r.reopen())
	earlier, err := r.Scan()
	require.NoError(t, err)
	defer earlier.Close()
	r.upsert("k", `[4]`)
	rows, err := earlier.Count(t.Context())
	require.NoError(t, err)
	require.EqualValues(t, 3, rows)
	requireCount(4, false)
}
