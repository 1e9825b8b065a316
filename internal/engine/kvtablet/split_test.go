package kvtablet

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestSplitRangesHaveTheSameKeysInOrder(t *testing.T) {
	const keys = 12
	keysOf := func(ranges []filter.KeyRange) (found []byte) {
		for _, r := range ranges {
			for key := range byte(keys) {
				if bytes.Compare(r.From, []byte{key}) <= 0 && (r.To == nil || key < r.To[0]) {
					found = append(found, key)
				}
			}
		}
		return found
	}
	for seed := range sweep.Seeds(t, 2000) {
		random := rand.New(rand.NewPCG(seed, 0))
		ends := [][]byte{nil}[:random.IntN(2)]
		var bounds [][]byte
		for key := range byte(keys) {
			ends = append(ends, slices.Repeat([][]byte{{key}}, random.IntN(2))...)
			bounds = append(bounds, slices.Repeat([][]byte{{key}}, random.IntN(6)/2)...)
		}
		var ranges []filter.KeyRange
		for pair := range slices.Chunk(append(ends, nil), 2) {
			if len(pair) == 2 {
				ranges = append(ranges, filter.KeyRange{From: pair[0], To: pair[1]})
			}
		}
		var groups [][]filter.KeyRange
		for _, part := range (&Scan{ranges: ranges}).splitAt(bounds) {
			var group []filter.KeyRange
			for _, r := range part.ranges {
				group = append(group, intersect(r, part.rest))
			}
			groups = append(groups, group)
		}
		require.Equal(t, keysOf(ranges), keysOf(slices.Concat(groups...)), "seed %d", seed)
		for _, group := range groups {
			found := keysOf(group)
			spans := func(bound []byte) bool { return len(found) > 0 && found[0] < bound[0] && bound[0] <= slices.Max(found) }
			require.False(t, slices.ContainsFunc(bounds, spans), "seed %d", seed)
		}
	}
}

func TestThePartsOfAScanHaveTheRowsOfItsMoment(t *testing.T) {
	r := newRig(t, "", protocol.Options{})
	for _, rows := range []string{`[1] [2]`, `[3] [4]`} {
		r.upsert("k", rows)
		require.NoError(t, r.Snapshot(t.Context()))
	}
	scan, err := r.Scan()
	require.NoError(t, err)
	defer scan.Close()
	r.upsert("k n", `[0,1] [3,1]`)
	parts, err := scan.Split()
	require.NoError(t, err)
	var found []string
	for _, part := range parts {
		rows, err := part.Next(10)
		require.NoError(t, err)
		require.True(t, part.Done())
		found = append(found, arrowtest.Text(rows))
	}
	require.Equal(t, []string{"", `[1,null,null] [2,null,null]`, `[3,null,null] [4,null,null]`}, found)
}

func TestAScanOfRangesHasTheirRowsInEitherDirection(t *testing.T) {
	const keys = 40
	encode := func(key int) []byte {
		return rowcodec.AppendKeyValue(nil, version.Schema.Field(0).Type, binary.LittleEndian.AppendUint64(nil, uint64(key)))
	}
	for seed := range sweep.Seeds(t, sweep.Count(4, 20)) {
		random, r := rand.New(rand.NewPCG(seed, 0)), newRig(t, "", protocol.Options{})
		rows := map[int]int{}
		for step := range 120 {
			key := random.IntN(keys) - keys/2
			switch random.IntN(20) {
			case 0:
				require.NoError(t, r.Snapshot(t.Context())) // which moves the buffered rows to a file
			case 1, 2, 3, 4, 5:
				delete(rows, key)
				r.deleteRows("k", fmt.Sprintf("[%d]", key))
			default:
				rows[key] = step
				r.upsert("k n", fmt.Sprintf("[%d,%d]", key, step))
			}
			var ranges []filter.KeyRange
			var want []string
			for from := -keys / 2; from < keys/2; from += random.IntN(6) {
				to := from + 1 + random.IntN(12)
				ranges = append(ranges, filter.KeyRange{From: encode(from), To: encode(to)})
				for ; from < to; from++ {
					if n, exists := rows[from]; exists {
						want = append(want, fmt.Sprintf("[%d,%d,null]", from, n))
					}
				}
			}
			ranges[0].From = nil
			scan, err := r.Scan()
			require.NoError(t, err)
			scan.Restrict(ranges)
			if step%2 == 0 {
				scan.Descend()
				slices.Reverse(want)
			}
			require.Equal(t, strings.Join(want, " "), strings.Join(r.drain(scan), " "), "seed %d, step %d", seed, step)
		}
	}
}
