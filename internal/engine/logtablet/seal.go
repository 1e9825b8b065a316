package logtablet

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
)

// Final describes a log that takes no more batches.
type Final struct {
	// End is the offset after its last row.
	End int64
	// Sources has the position of each source, in SourceRange.Last.
	Sources []arrowbatch.Source
	// UnsourcedEnd is the end of [Summary.Unsourced].
	UnsourcedEnd int64
	// LastBatches has the first offset of each writer's last batch, by the writer's id without its epoch.
	LastBatches map[int64]int64
}

// CheckUnsealed returns [ErrSealed] while the tablet takes no new batches.
func (t *Tablet) CheckUnsealed() error {
	if t.o.Sealed != nil && t.o.Sealed() {
		return ErrSealed
	}
	return nil
}

// Final waits until the submitted batches are durable. The result holds for as long as Options.Sealed has been true since before the call.
func (t *Tablet) Final(ctx context.Context) (Final, error) {
	t.mu.Lock()
	final := Final{End: t.LogEnd(), Sources: restoreSources(t.saveSourcesLocked()), UnsourcedEnd: t.unsourced.To}
	final.LastBatches = map[int64]int64{}
	for id, w := range t.writers {
		final.LastBatches[id] = w.newest().base
	}
	durable := t.pending(final.End)
	t.mu.Unlock()
	if err := durable.Wait(ctx); err != nil {
		return Final{}, err
	}
	return final, t.Err()
}

// StoredFinal is [Tablet.Final] for a closed log that ends at an offset. It returns false if its writer snapshot cannot tell.
func StoredFinal(store Store, key string, end int64) (Final, bool) {
	if end == 0 {
		return Final{}, true
	}
	value, _ := store.Get(key)
	s, err := decodeSnapshot(value)
	final := Final{End: end, Sources: restoreSources(s.Sources), UnsourcedEnd: s.Unsourced.To, LastBatches: map[int64]int64{}}
	for _, w := range s.Writers {
		for _, batch := range w.Batches {
			final.LastBatches[producerOf(w.ID)] = batch[1]
		}
	}
	return final, err == nil && s.Offset == end && s.Pieces == 0
}

func restoreSources(saved []savedSource) (sources []arrowbatch.Source) {
	for _, s := range saved {
		sources = append(sources, arrowbatch.Source{ID: s.ID, Ranges: s.Positions})
	}
	return sources
}
