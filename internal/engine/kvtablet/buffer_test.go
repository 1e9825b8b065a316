package kvtablet

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// withTinyBuffers makes a buffer hold about ten small rows. Pebble ingests the fuller ones, and gets the others as batches.
func (r *rig) withTinyBuffers() *rig {
	r.close()
	r.options.Env.maxBufferBytes, r.options.Env.minIngestBytes = 500, 150
	r.options.Env.minBackgroundBytes = 1 // and reads begin before the files have arrived
	require.NoError(r.t, r.reopen())
	return r
}

// rebuildFilterSoon makes the next flush do that.
func (r *rig) rebuildFilterSoon() { r.rows.emptyReads.Store(1 << 40) }

func (r *rig) lookup(columns, keys string) []string {
	found, err := r.Lookup(r.batch(columns, keys).Rows, MaxResultBytes)
	require.NoError(r.t, err)
	return arrowtest.Lines(found)
}

func TestKeysSortStablyWhateverTheyHaveInCommon(t *testing.T) {
	for seed := range uint64(100) {
		random := rand.New(rand.NewPCG(seed, 0))
		keys, ids := make([][]byte, random.IntN(600)), []uint32{}
		common, longest := random.IntN(20), random.IntN(12)
		for i := range keys {
			keys[i] = make([]byte, common*random.IntN(2))
			for range random.IntN(longest + 1) {
				keys[i] = append(keys[i], []byte{0, 1, 255}[random.IntN(3)])
			}
			ids = append(ids, uint32(i))
		}
		want := slices.Clone(ids)
		slices.SortStableFunc(want, func(a, b uint32) int { return bytes.Compare(keys[a], keys[b]) })
		sortByKey(ids, func(id uint32) []byte { return keys[id] })
		require.Equal(t, want, ids, "seed %d", seed)
	}
}

// weakHashes gives many keys the same tag.
func weakHashes(entries []entry) []uint64 {
	hashes := hashKeys(entries)
	for i := range hashes {
		hashes[i] &= 0xf0f << 52
	}
	return hashes
}

func TestABufferAndItsEarlierViewsAgreeWithMaps(t *testing.T) {
	random, b, model := rand.New(rand.NewPCG(4, 4)), newBuffer(), map[string][]byte{}
	var (
		views  []bufferView
		models []map[string][]byte
	)
	for step := range 300 {
		entries := make([]entry, 1+random.IntN(20))
		for i := range entries {
			entries[i].key = fmt.Append(nil, random.IntN(300))
			if random.IntN(4) > 0 {
				entries[i].value = fmt.Append(startValue(nil, 0), step, i)
			}
			if random.IntN(100) == 0 { // about a page
				entries[i].value = make([]byte, bufferPageBytes-16+random.IntN(32))
			}
			model[string(entries[i].key)] = entries[i].value
		}
		b.add(entries, weakHashes(entries))
		views, models = b.appendView(views), append(models, maps.Clone(model))

		key := fmt.Append(nil, random.IntN(300))
		read := []entry{{key: key}}
		missing := b.resolve(read, weakHashes(read), []int32{0}, &arena{}, MaxResultBytes)
		want, has := model[string(key)]
		require.Equal(t, has, len(missing) == 0)
		require.Equal(t, want, read[0].value)

		at := max(step-random.IntN(10), 0)
		var rows bufferCursor
		rows.include(views[at], 0)
		rows.seek(key)
		for _, k := range slices.Sorted(maps.Keys(models[at])) {
			if k >= string(key) {
				require.True(t, rows.valid && string(rows.entry.key) == k && bytes.Equal(models[at][k], rows.entry.value), "step %d", step)
				rows.next()
			}
		}
		require.False(t, rows.valid)
		require.LessOrEqual(t, len(b.sorted.runs), 12)
	}
}

func TestAllReadsAgreeWithAMapWhileRowsMoveFromBuffersToFiles(t *testing.T) {
	const prefixes, suffixes = 8, 6
	var allPrefixes, allKeys string
	for k := range prefixes {
		allPrefixes += fmt.Sprintf("[%d]", k)
		for n := range suffixes {
			allKeys += fmt.Sprintf("[%d,%d]", k, n)
		}
	}
	type openScan struct {
		*Scan
		rest []string
	}
	r := newRig(t, "", protocol.Options{})
	r.options.Table.PrimaryKey = []string{"k", "n"}
	r.options.Env.rows = newRowCache(cacheShards * 100)
	r.withTinyBuffers()
	random, model := rand.New(rand.NewPCG(5, 5)), map[string]string{}
	var (
		scans              []openScan
		filtered, ingested int
	)
	for step := range 400 {
		var rows string
		var changes []byte
		var logged []string
		for i := range 1 + random.IntN(5) {
			key := fmt.Sprintf("[%d,%d", random.IntN(prefixes), random.IntN(suffixes))
			row, change := fmt.Sprintf(`%s,"%d.%d"]`, key, step, i), arrowbatch.Insert
			old, exists := model[key]
			model[key] = row
			switch {
			case random.IntN(3) == 0:
				change = arrowbatch.Delete
				delete(model, key)
				if exists {
					logged = append(logged, "-D"+old)
				}
			case exists:
				logged = append(logged, "-U"+old, "+U"+row)
			default:
				logged = append(logged, "+I"+row)
			}
			rows, changes = rows+row, append(changes, change)
		}
		w, offset := r.batch("k n s", rows), r.options.Log.HighWatermark()
		w.Changes = changes
		require.NoError(t, r.submit(w).Wait(t.Context()))
		require.Equal(t, logged, r.changes(offset), "step %d", step)

		want := slices.Sorted(maps.Values(model))
		switch random.IntN(24) {
		case 0:
			ingested += int(r.db.pebble.Metrics().Ingest.Count)
			scans = nil
			require.NoError(t, r.reopen())
		case 1:
			require.NoError(t, r.SnapshotFlushed(t.Context()))
		case 2:
			r.trimAndPurge()
		case 3, 4, 5, 6:
			r.rebuildFilterSoon()
		case 7, 8, 9, 10, 11, 12:
			s, err := r.Scan()
			require.NoError(t, err)
			scans = append(scans, openScan{s, want})
		}
		for i := range scans {
			s := &scans[i]
			found, err := s.Next(3)
			require.NoError(t, err)
			count := min(len(s.rest), 3)
			require.Equal(t, strings.Join(s.rest[:count], " "), arrowtest.Text(found), "step %d", step)
			s.rest = s.rest[count:]
			if s.Done() {
				require.Empty(t, s.rest)
				s.Close()
			}
		}
		scans = slices.DeleteFunc(scans, func(s openScan) bool { return s.Done() })
		require.Equal(t, want, r.lookup("k n", allKeys), "step %d", step)
		if random.IntN(2) == 0 { // so that some rows are first sorted by a flush
			require.Equal(t, want, r.lookup("k", allPrefixes), "step %d", step)
		}
		if f := r.rows.filter.Load(); f != nil && f.complete.Load() {
			filtered++
		}
	}
	require.Positive(t, filtered)
	require.Positive(t, ingested)
	r.close()
	require.Zero(t, r.options.Env.buffered.Load())
	require.Zero(t, r.options.Env.filterBytes.Load())
}

func TestConcurrentReadsSeeWholeWritesThroughFlushesPurgesAndNewFilters(t *testing.T) {
	r := newRig(t, "", protocol.Options{Aggregates: map[string]string{"n": "sum"}})
	r.options.Env.rows = newRowCache(cacheShards * 100)
	r.withTinyBuffers()
	const keys, writes = 50, 400
	var allKeys string
	for k := range keys {
		allKeys += fmt.Sprintf("[%d]", k)
	}
	sum := func(rows Rows, err error) (total int64) {
		require.NoError(t, err)
		for _, n := range rows.Column(1).(*array.Int64).Values() {
			total += n
		}
		return total
	}
	var others sync.WaitGroup
	defer others.Wait()
	turns := make(chan struct{}, 3)
	defer close(turns)
	for _, work := range []func(){
		func() { require.Zero(t, sum(r.Lookup(r.batch("k", allKeys).Rows, MaxResultBytes))) },
		func() {
			s, err := r.Scan()
			require.NoError(t, err)
			defer s.Close()
			var total int64
			for !s.Done() {
				total += sum(s.Next(5))
			}
			require.Zero(t, total)
		},
		func() {
			r.rebuildFilterSoon()
			r.trimAndPurge()
		},
	} {
		others.Go(func() {
			for range turns {
				work()
			}
		})
	}
	random := rand.New(rand.NewPCG(6, 6))
	for n := range writes { // each moves an amount between two keys, so a stale or missed row changes the sum
		r.upsert("k n", fmt.Sprintf("[%d,%d] [%d,%d]", random.IntN(keys), n, random.IntN(keys), -n))
		turns <- struct{}{}
	}
	require.Zero(t, sum(r.Lookup(r.batch("k", allKeys).Rows, MaxResultBytes)))
}

func TestOpenScansKeepTheirRowsButNotAFlushedBuffer(t *testing.T) {
	for _, threshold := range []int{0, minIngestBytes} {
		r := newRig(t, "", protocol.Options{})
		r.options.Env.minIngestBytes = threshold
		var scans []*Scan
		for n := range 3 {
			r.upsert("k n", fmt.Sprintf("[1,%d]", n))
			s, err := r.Scan()
			require.NoError(t, err)
			scans = append(scans, s)
		}
		require.NoError(t, r.submit(r.deletion("1")).Wait(t.Context()))
		require.NoError(t, r.rows.compactAll(t.Context()))
		for n, s := range scans {
			require.Empty(t, s.source.buffered)
			require.Equal(t, []string{fmt.Sprintf("[1,%d,null]", n)}, r.drain(s))
		}
		require.Zero(t, r.options.Env.buffered.Load())
	}
}

func TestSmallFlushesOfAscendingKeysStayWhereCompactionsMergeThem(t *testing.T) {
	r := newRig(t, "", protocol.Options{})
	for k := range 3 {
		r.upsert("k", fmt.Sprintf("[%d]", k))
		require.NoError(t, r.rows.flush(t.Context()))
	}
	require.EqualValues(t, 3, r.db.pebble.Metrics().Levels[0].TablesCount)
}
