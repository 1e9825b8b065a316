package mirrorfetch

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"pgregory.net/rapid"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
)

// keyed makes a batch of one record, from KEY=VALUE or, for a tombstone, KEY.
func keyed(t *testing.T, offset int64, record string) batch.Batch {
	return buildKeyed(t, batch.BuilderOptions{BaseOffset: offset}, record)
}

func transactional(t *testing.T, offset, producer int64, record string) batch.Batch {
	return buildKeyed(t, batch.BuilderOptions{BaseOffset: offset, HasProducer: true, ProducerID: producer, Transactional: true}, record)
}

func buildKeyed(t *testing.T, o batch.BuilderOptions, record string) batch.Batch {
	var value []byte
	key, text, hasValue := strings.Cut(record, "=")
	if hasValue {
		value = []byte(text)
	}
	builder := batch.NewBuilder(o)
	builder.Add(1000, []byte(key), value)
	b, err := builder.Build()
	require.NoError(t, err)
	return b
}

func marker(offset, producer int64, commits bool) batch.Batch {
	return batch.EndMarker(batch.EndMarkerOptions{BaseOffset: offset, ProducerID: producer, Commit: commits, Timestamp: 1000})
}

// sourceWith answers each read with one batch.
func sourceWith(batches ...batch.Batch) readFunc {
	return func(_ context.Context, offset int64, _ partition.Isolation, _ int32) (*kmsg.FetchResponseTopicPartition, error) {
		p := &kmsg.FetchResponseTopicPartition{LastStableOffset: 100}
		if i := slices.IndexFunc(batches, func(b batch.Batch) bool { return b.NextOffset() > offset }); i >= 0 {
			p.RecordBatches = slices.Clone(batches[i])
		}
		return p, nil
	}
}

func TestAGapThatMayHideAMarkerPausesThePartitionBeforeTheAppend(t *testing.T) {
	open, last := transactional(t, 0, 1, "a=1"), keyed(t, 1, "b=1")
	later := []batch.Batch{transactional(t, 3, 1, "c=1"), marker(4, 1, true)}
	for name, c := range map[string]struct {
		source     []batch.Batch
		isUpToDate bool
		isPaused   bool
	}{
		"the transaction is gone":    {source: slices.Concat([]batch.Batch{last}, later), isPaused: true},
		"the transaction is there":   {source: slices.Concat([]batch.Batch{open, last}, later)},
		"the marker precedes a gap":  {source: []batch.Batch{last, marker(2, 1, false), keyed(t, 4, "c=1")}},
		"no marker can have expired": {source: slices.Concat([]batch.Batch{last}, later), isUpToDate: true},
	} {
		t.Run(name, func(t *testing.T) {
			cursor := afterCopying(t, "compact", open, last)
			cursor.cursor.source = sourceWith(c.source...)
			if c.isUpToDate {
				cursor.cursor.upToDateAt = time.Now()
			}
			err := cursor.answer(0, 5, c.source...)
			if c.isPaused {
				requireDiverged(t, err, "may have removed its marker")
				require.EqualValues(t, 2, cursor.report().End)
				return
			}
			require.NoError(t, err)
			require.EqualValues(t, 5, cursor.report().End)
		})
	}
}

func TestOnlyAGapAfterAnAbsenceMakesAComparisonOfKeysNecessary(t *testing.T) {
	isOwed := func(c testCursor) bool {
		isOwed, _ := c.cursor.keys.state()
		return isOwed
	}
	c := newCursor(t, mirroredLog(t, "compact"))
	require.NoError(t, c.answer(0, 9, keyed(t, 1, "a=1")))
	require.NoError(t, c.answer(0, 9, keyed(t, 3, "b=1")))
	require.False(t, isOwed(c), "the first copy has just begun")

	c = newCursor(t, c.cursor.log)
	require.NoError(t, c.answer(0, 9, keyed(t, 3, "b=1"), keyed(t, 4, "c=1")))
	require.False(t, isOwed(c))
	c.cursor.keys.store = func(context.Context, bool) error { return errors.New("no metadata") }
	require.Error(t, c.answer(0, 9, keyed(t, 6, "d=1")))
	require.EqualValues(t, 5, c.report().End, "the gap is noted before it is copied")

	c = newCursor(t, c.cursor.log)
	require.NoError(t, c.answer(0, 9, keyed(t, 4, "c=1"), keyed(t, 6, "d=1")))
	require.True(t, isOwed(c))

	c = newCursor(t, c.cursor.log)
	require.NoError(t, c.answer(0, 9, keyed(t, 7, "e=1")))
	require.True(t, isOwed(c), "the source no longer confirms the last batch")
}

func TestAComparisonSettlesOnlyTheGapsThatPrecedeIt(t *testing.T) {
	var stored []bool
	k := keyCheck{store: func(_ context.Context, isOwed bool) error {
		stored = append(stored, isOwed)
		return nil
	}}
	require.NoError(t, k.require(t.Context(), 5))
	_, isDue := k.begin(4)
	require.False(t, isDue, "the records before the gap cannot all be read yet")
	below, isDue := k.begin(5)
	require.True(t, isDue)
	require.NoError(t, k.require(t.Context(), 8))
	k.end(t.Context(), below, nil)
	require.Equal(t, []bool{true}, stored)

	below, isDue = k.begin(8)
	require.True(t, isDue)
	k.end(t.Context(), below, nil)
	require.Equal(t, []bool{true, false}, stored)
}

// parseLog takes the record of each offset as for keyed, or "-" for a gap.
func parseLog(t *testing.T, records []string) (batches []batch.Batch) {
	for offset, record := range records {
		if record != "-" {
			batches = append(batches, keyed(t, int64(offset), record))
		}
	}
	return batches
}

// compactedBelow removes the records that a later one replaces below an offset, and the tombstones below another.
func compactedBelow(records []string, cleaned, expired int) []string {
	kept, seen := slices.Clone(records), map[string]bool{}
	for offset, record := range slices.Backward(records[:cleaned]) {
		key, _, hasValue := strings.Cut(record, "=")
		if seen[key] || (!hasValue && offset < expired) {
			kept[offset] = "-"
		}
		seen[key] = true
	}
	return kept
}

// latestValues is what a consumer has after it has read the records.
func latestValues(records []string) map[string]string {
	values := map[string]string{}
	for _, record := range records {
		key, value, hasValue := strings.Cut(record, "=")
		delete(values, key)
		if hasValue {
			values[key] = value
		}
	}
	return values
}

func TestAComparisonOfKeysFailsExactlyIfConsumersWouldDiffer(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		history := rapid.SliceOfN(rapid.SampledFrom([]string{"a", "b", "c", "a=1", "a=2", "b=1", "b=2", "c=1"}), 4, 12).Draw(rt, "history")
		for copied := range len(history) {
			for cleaned := copied; cleaned <= len(history); cleaned++ {
				theirs := append(compactedBelow(history, cleaned, rapid.IntRange(0, cleaned).Draw(rt, "expired")), "end=1")
				ours := slices.Concat(history[:copied], theirs[copied:])
				ours = compactedBelow(ours, rapid.IntRange(0, copied).Draw(rt, "cleaned here"), copied)
				log := afterCopying(t, "compact", parseLog(t, ours)...).cursor.log
				err := compareKeys(t.Context(), log, sourceWith(parseLog(t, theirs)...), 0, 2)
				require.Equal(rt, maps.Equal(latestValues(ours), latestValues(theirs)), err == nil, "%v | %v: %v", ours, theirs, err)
			}
		}
	})
}

func TestAComparisonOfKeysFindsOnlyTheValuesThatTheSourceHasDeleted(t *testing.T) {
	for _, c := range []struct{ ours, theirs, reason string }{
		{"a=1 b=1 - c=1", "a=1 b=1 - c=1", ""},
		{"a=1 b=1 - a=2", "- b=1 - a=2", ""},
		{"a=1 b=1 - c=1", "- b=1 - c=1 a=2", ""},
		{"a=1 b=1 a c=1", "- b=1 - c=1", ""},
		{"- b=1 - c=1", "a=1 b=1 a c=1", ""},
		{"a=1 b=1 c=1 d=1 e=1 a=2 b=2 c=2 d=2 e=2", "- - - - - a=2 b=2 c=2 d=2 e=2", ""},
		{"a=1 b=1 - c=1", "- b=1 - c=1", "deleted the key of the record at offset 0"},
		{"a=1 b=1 c=1 d=1 e=1 a=2 b=2 - d=2 e=2", "- - - - - a=2 b=2 - d=2 e=2", "deleted the key of the record at offset 2"},
		{"a=1 b=1", "a=1 b=2", "other records at offset 1"},
	} {
		for _, limit := range []int{2, maxSuspects} {
			t.Run(fmt.Sprint(c.ours, " | ", c.theirs, " ", limit), func(t *testing.T) {
				log := afterCopying(t, "compact", parseLog(t, strings.Fields(c.ours))...).cursor.log
				err := compareKeys(t.Context(), log, sourceWith(parseLog(t, strings.Fields(c.theirs))...), 0, limit)
				if c.reason == "" {
					require.NoError(t, err)
				} else {
					requireDiverged(t, err, c.reason)
				}
			})
		}
	}
}

func TestAnAbortedRecordIsNoKeyThatTheSourceHasDeleted(t *testing.T) {
	kept := keyed(t, 2, "b=1")
	log := afterCopying(t, "compact", transactional(t, 0, 1, "a=1"), marker(1, 1, false), kept).cursor.log
	require.NoError(t, compareKeys(t.Context(), log, sourceWith(kept), 0, maxSuspects))
}

func TestAComparisonLeavesOutHeldRecordsThatTheSourceHasDeleted(t *testing.T) {
	log := afterCopying(t, "compact,delete", build(t, 0, "ab"), build(t, 2, "cd")).cursor.log
	source := func(ctx context.Context, offset int64, iso partition.Isolation, maxBytes int32) (*kmsg.FetchResponseTopicPartition, error) {
		if offset < 2 {
			return nil, kerr.OffsetOutOfRange
		}
		return sourceWith(build(t, 2, "cd"))(ctx, offset, iso, maxBytes)
	}
	require.NoError(t, compareKeys(t.Context(), log, source, 2, maxSuspects))
}
