package ingest

import (
	"cmp"
	"context"
	"math"
	"slices"
	"sort"

	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/job/rebuild"
	"github.com/tidemark-io/tidemark/internal/job/tablejob"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	// maxTimeMarks bounds the memory of a [storedTimes]. Beyond it, times are rounded up.
	maxTimeMarks = 1 << 19
	// notStored is the time of a record that the table did not have.
	notStored = int64(math.MaxInt64)
)

// storedTimes tells when an ingestion has stored each record in a table, so that a refill can give the record's rows that time
// again. It comes from the offsets that the table's batches name, and from [savedTimes]. Where those do not tell exactly, it has a later
// time, so that retention removes no row sooner.
type storedTimes struct {
	// marks has for each partition the first offset of each batch, and ends the offset after the last.
	marks map[int32][]timeMark
	ends  map[int32]int64
	// read is the progress of the ingestion. Its records from ends on have changed no row.
	read progress
	// count is the number of marks. It stays below limit, besides one for each partition.
	count, limit int
	// stepMs is the length of the periods in which marks are joined.
	stepMs int64

	rounder rebuild.TimeRounder
}

type timeMark struct{ offset, ms int64 }

func newStoredTimes(limit int) *storedTimes {
	return &storedTimes{marks: map[int32][]timeMark{}, ends: map[int32]int64{}, limit: limit, stepMs: 1}
}

// loadStoredTimes returns nil unless the run refills a table.
func (r *run) loadStoredTimes(ctx context.Context) (*storedTimes, error) {
	if r.def.Refills == "" {
		return nil, nil
	}
	current, err := loadDefinition(r.o.Meta.View(), r.def.Refills)
	if err != nil {
		return nil, err
	}
	old, err := r.o.Catalog.Table(current.Table)
	if err != nil {
		return nil, err
	}
	staged, err := r.table()
	if err != nil || !staged.TakesEarlierTimes() {
		return nil, err
	}
	times := newStoredTimes(maxTimeMarks)
	if times.read, err = r.worker.progresses.of(current); err != nil {
		return nil, err
	}
	err = r.o.Rebuilds.EachBatch(auth.WithoutSession(ctx), old, func(b protocol.Batch) {
		if b.Source == current.Source {
			times.add(b.SourceRanges, b.CommitTimestamp)
		}
	})
	if err != nil {
		return nil, err
	}
	saved, _, err := loadSavedTimes(r.o.Meta.View(), current)
	if err != nil {
		return nil, err
	}
	times.prepend(saved)
	// The new table's log loses the old rows as soon as its lake has them.
	change := tablejob.Expect(r.def.key(), r.def.Version)
	change.Command.Put = []meta.PutKv{jobrecord.Put(timesKey(r.def.Source), times.toSaved(old, r.o.Now(), r.worker.definitions.index().savedMarksOfEach()))}
	return times, r.o.Commit(ctx, change)
}

// commitTimes returns [storedTimes.of] for each record, or nil unless the run refills a table.
func (r *run) commitTimes(table *tablecatalog.Table, records []convert.Record, b *convert.Batch) []int64 {
	if r.storedTimes == nil {
		return nil
	}
	times := make([]int64, len(records))
	for i := range records {
		times[i] = r.storedTimes.of(&records[i])
		if times[i] == notStored && table.Options.VersionedDeletes && !b.Deleted[i] { // a delete must not expire sooner
			times[i] = r.storedTimes.ofIgnored(&records[i])
		}
	}
	if !table.Options.VersionedDeletes { // where the times decide whether a delete had expired
		r.storedTimes.rounder.Round(len(times), func(at int) *int64 { return &times[at] }, r.o.Now().UnixMilli())
	}
	return times
}

func (t *storedTimes) add(ranges []protocol.SourceRange, ms int64) {
	for _, r := range ranges {
		t.marks[r.Partition] = append(t.marks[r.Partition], timeMark{offset: r.First, ms: ms})
		t.ends[r.Partition] = max(t.ends[r.Partition], r.Last+1)
		t.count++
	}
	if t.count >= t.limit+len(t.marks) {
		t.reduceTo(t.limit / 2)
	}
}

// reduceTo rounds times up until some marks are left, besides one for each partition.
func (t *storedTimes) reduceTo(count int) {
	for t.compact(); t.count > count+len(t.marks); t.compact() {
		t.stepMs *= 2
	}
}

// prepend takes from earlier the times of the records before its own, and compacts.
func (t *storedTimes) prepend(earlier *storedTimes) {
	t.compact()
	for partition, marks := range earlier.marks {
		end := earlier.ends[partition]
		first := timeMark{offset: end, ms: notStored}
		if own := t.marks[partition]; len(own) > 0 {
			own[0].offset = min(own[0].offset, end) // the records in between get the later time
			first = own[0]
		} else {
			t.ends[partition] = end
		}
		for _, m := range marks {
			if m.offset < first.offset {
				t.marks[partition] = append(t.marks[partition], timeMark{offset: m.offset, ms: min(m.ms, first.ms)})
			}
		}
	}
	t.compact()
}

// compact makes both the offsets and the times of each partition ascend. Batches of several buckets overlap, and the latest counts.
func (t *storedTimes) compact() {
	t.count = 0
	for partition, marks := range t.marks {
		slices.SortFunc(marks, func(a, b timeMark) int { return cmp.Compare(a.offset, b.offset) })
		kept := marks[:1]
		for _, m := range marks[1:] {
			if last := &kept[len(kept)-1]; m.ms/t.stepMs <= last.ms/t.stepMs {
				last.ms = max(last.ms, m.ms)
			} else {
				kept = append(kept, m)
			}
		}
		t.marks[partition] = kept
		t.count += len(kept)
	}
}

// of returns a time in ms since 1970, or notStored. It may be called on nil, and otherwise only after compact.
func (t *storedTimes) of(record *convert.Record) int64 {
	if t == nil || record.Offset >= t.ends[record.Partition] {
		return notStored
	}
	marks := t.marks[record.Partition]
	after := sort.Search(len(marks), func(i int) bool { return marks[i].offset > record.Offset })
	return marks[max(after-1, 0)].ms
}

// ofIgnored gives a record that has changed no row the time of the last one that has, so that the delete which blocked it then
// blocks it again. For a record that was not read yet it returns notStored.
func (t *storedTimes) ofIgnored(record *convert.Record) int64 {
	marks := t.marks[record.Partition]
	if len(marks) == 0 || record.Offset >= t.read.position(record.Partition).Next {
		return notStored
	}
	return marks[len(marks)-1].ms
}
