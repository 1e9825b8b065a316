package stream

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
)

// roundNow compacts everything now: stream-set rounds until nothing remains, and a major pass over every stream that the
// node leads.
func (c *compactor) roundNow(ctx context.Context) error {
	for more := true; more; {
		var err error
		if more, err = c.setRound(ctx); err != nil {
			return err
		}
	}
	for s := range c.catalog.View().Streams() {
		if err := c.streamRound(ctx, s.ID, true, true); err != nil {
			return err
		}
	}
	return nil
}

// uploadThreshold is the threshold in force (LC-8).
func (c Config) uploadThreshold() int64 {
	return c.logCache().BlockCost()
}

// uploadRecords commits records that come from a log alone: those of each stream in order. It returns when the catalog's
// view has them. The error matches [ErrFenced] or [ErrEngineFailed], or is the context's or a [*cache.DiscontinuityError]; it
// does not fail the uploader.
func (u *uploader) uploadRecords(ctx context.Context, records []format.Record) error {
	j, err := u.newRecordsJob(&uploadJob{prepared: u.now, committed: u.now}, records)
	if err != nil {
		return err
	}
	return u.uploadJob(ctx, j)
}

// TryAdmit is [Engine.Admit] without waiting: it returns [ErrOverCapacity] if there is no room now, or if other callers
// are waiting.
func (e *Engine) TryAdmit(records, bytes int) (*Admission, error) {
	need := admissionBytes(records, bytes)
	if err := e.gate.tryEnter(need); err != nil {
		return nil, err
	}
	return &Admission{gate: e.gate, left: need}, nil
}

// tryEnter is enter without waiting: [ErrOverCapacity].
func (g *gate) tryEnter(bytes int64) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.tryLocked(bytes)
}
