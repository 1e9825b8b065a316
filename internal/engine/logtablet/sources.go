package logtablet

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
)

// sources has, by source id and partition, the newest record of a topic that this bucket has a row of.
//
// A batch is refused if it begins at or below that position, so any number of writers of one source store each record at most
// once, provided that they send it to the same bucket. Positions do not expire, as writers do: they go with their source.
type sources map[uint64]map[int32]arrowbatch.SourceRange

// These mark ranges that are no positions. Package kvtablet uses -2, -4 and -5.
const leasePartition, commitTimePartition = -1, -3

// Lease returns a range that moves no position, and makes a bucket refuse the batch unless a second source, with the given id
// that is not negative, exists too. Removing that source fences a writer, while the positions stay for its successor.
func Lease(id int64) arrowbatch.SourceRange {
	return arrowbatch.SourceRange{Partition: leasePartition, First: id, Last: -1}
}

// CommitTime returns a range that moves no position, and gives a copied batch the commit time of its original, in ms since 1970.
// If the log has a later batch, it gets that one's time instead. Releases before 0.7.0 ignore the range.
func CommitTime(ms int64) arrowbatch.SourceRange {
	return arrowbatch.SourceRange{Partition: commitTimePartition, First: ms, Last: -1}
}

// commitTimeLocked returns the time for a new batch with a source, which may be nil.
func (t *Tablet) commitTimeLocked(source *arrowbatch.Source, now int64) int64 {
	if source == nil {
		return now
	}
	for _, r := range source.Ranges {
		if r.Partition == commitTimePartition {
			return max(t.maxTimestamp, r.First)
		}
	}
	return now
}

// Span is the offsets in [From, To).
type Span struct {
	From int64 `json:"from"`
	To   int64 `json:"to"`
}

// add extends the span by a batch that follows it, and otherwise begins a new one.
func (s *Span) add(h arrowbatch.Header) {
	if h.BaseOffset != s.To {
		s.From = h.BaseOffset
	}
	s.To = h.End()
}

type savedSource struct {
	ID        uint64                   `json:"id"`
	Positions []arrowbatch.SourceRange `json:"positions"`
}

func (s sources) advance(source *arrowbatch.Source) {
	if source == nil {
		return
	}
	if s[source.ID] == nil {
		s[source.ID] = map[int32]arrowbatch.SourceRange{}
	}
	for _, r := range source.Ranges {
		if r.Last >= r.First {
			s[source.ID][r.Partition] = r
		}
	}
}

// overlapLocked returns the stored positions that a batch does not begin after, or nil.
func (t *Tablet) overlapLocked(source *arrowbatch.Source) (*arrowbatch.Source, error) {
	if source == nil {
		return nil, nil
	}
	if !t.sourceExists(source.ID) { // its positions may be gone
		return nil, fmt.Errorf("%w: its ingestion was deleted or restarted", ErrWriterFenced)
	}
	overlap := &arrowbatch.Source{ID: source.ID}
	for _, r := range source.Ranges {
		if r.Partition == leasePartition && !t.sourceExists(uint64(r.First)) {
			return nil, fmt.Errorf("%w: a newer writer has taken over its source", ErrWriterFenced)
		}
		if stored, ok := t.sources[source.ID][r.Partition]; ok && stored.Last >= r.First {
			overlap.Ranges = append(overlap.Ranges, stored)
		}
	}
	if overlap.Ranges == nil {
		return nil, nil
	}
	return overlap, nil
}

func (t *Tablet) sourceExists(id uint64) bool { return t.o.SourceExists != nil && t.o.SourceExists(id) }

// Overlap checks a source before its changelog batch is built. It returns the outcome of a batch that [Tablet.Submit] would not
// append, and nil for a new one.
func (t *Tablet) Overlap(source *arrowbatch.Source) (*Pending, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	overlap, err := t.overlapLocked(source)
	if overlap == nil {
		return nil, err
	}
	t.o.Counters.Duplicates.Add(1)
	return t.barrier(overlapping(t.LogEnd(), overlap)), nil
}

func overlapping(logEnd int64, overlap *arrowbatch.Source) Appended {
	return Appended{First: logEnd, Last: logEnd - 1, Duplicate: true, Overlap: overlap}
}

// saveSourcesLocked forgets the sources that no longer exist, and returns the others.
func (t *Tablet) saveSourcesLocked() (saved []savedSource) {
	for _, id := range slices.Sorted(maps.Keys(t.sources)) {
		if !t.sourceExists(id) {
			delete(t.sources, id)
			continue
		}
		byPartition := func(a, b arrowbatch.SourceRange) int { return cmp.Compare(a.Partition, b.Partition) }
		saved = append(saved, savedSource{id, slices.SortedFunc(maps.Values(t.sources[id]), byPartition)})
	}
	return saved
}
