package capture

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
)

// The bounds of the changes that wait for the next round. A transaction may span many rounds.
const (
	roundBytes      = 4 << 20
	roundChanges    = 32 << 10
	roundChunkBytes = 2 * maxChunkBytes
)

// tableWrite is what a round does to one table: the changes, and then at most one of a truncation and a comparison.
type tableWrite struct {
	table   *table
	target  *target
	changes []change

	truncates bool
	chunk     *chunk
	at        point
	// formerRows come with an empty chunk.
	formerRows []string
	conversion *conversion

	found   differences
	refused *refusal
}

// rounds gathers changes and chunks, and writes them to the tables. Only the session's goroutine calls its methods. One round at
// a time runs in the background, and has its writes to itself.
type rounds struct {
	def        *definition
	log        *slog.Logger
	background *sync.WaitGroup
	position   *streamPosition
	tables     *tableSet
	offsets    *offsetTracker

	next                       map[*table]*tableWrite
	bytes, changes, chunkBytes int
	// isDue makes the next commit start a round.
	isDue bool
	// running is written until done has a result. done is nil between rounds.
	running []*tableWrite
	done    chan error
	// hasCompared is set once a round has had a chunk.
	hasCompared bool
}

// writeOf returns a table's part of the next round.
func (r *rounds) writeOf(t *table) *tableWrite {
	w := r.next[t]
	if w == nil {
		w = &tableWrite{table: t, target: t.target}
		r.next[t] = w
	}
	return w
}

func (r *rounds) add(t *table, c change) {
	w := r.writeOf(t)
	w.changes = append(w.changes, c)
	r.bytes += len(c.row)
	r.changes++
}

func (r *rounds) addTruncation(t *table) {
	w := r.writeOf(t)
	w.truncates = true
	w.at = r.position.point()
}

func (r *rounds) addChunk(t *table, c *chunk) *tableWrite {
	w := r.writeOf(t)
	w.chunk = c
	w.at = r.position.point()
	r.chunkBytes += c.bytes
	return w
}

func (r *rounds) startIfFull(ctx context.Context) error {
	if r.bytes >= roundBytes || r.changes >= roundChanges || r.chunkBytes >= roundChunkBytes {
		return r.start(ctx)
	}
	return nil
}

// startIfIdle starts a round now, or at the end of the open transaction, unless one is running.
func (r *rounds) startIfIdle(ctx context.Context) error {
	switch {
	case r.done != nil:
	case r.position.isInTransaction:
		r.isDue = true
	default:
		return r.start(ctx)
	}
	return nil
}

// endTransaction also starts a round that is nearly full, or a session that is behind would never end one at a commit.
func (r *rounds) endTransaction(ctx context.Context) error {
	if r.isDue || r.bytes >= roundBytes/8*7 || r.changes >= roundChanges/8*7 {
		return r.start(ctx)
	}
	return nil
}

// flushChunk must come before anything is added for a table, since a chunk is the last part of its write. The chunks of several
// tables share a round otherwise.
func (r *rounds) flushChunk(ctx context.Context, t *table) error {
	if w := r.next[t]; w != nil && w.chunk != nil {
		return r.start(ctx)
	}
	return nil
}

// start waits for the running round, and starts the next one.
func (r *rounds) start(ctx context.Context) error {
	if err := r.await(); err != nil {
		return err
	}
	for t, w := range r.next {
		if t.Stopped == "" {
			r.running = append(r.running, w)
		}
	}
	clear(r.next)
	r.bytes = 0
	r.changes = 0
	r.chunkBytes = 0
	r.isDue = r.position.isInTransaction
	measure := r.offsets.planMeasuring(r.running, r.position)
	if len(r.running) == 0 && measure == nil {
		return nil
	}
	r.done = make(chan error, 1)
	writes, done := r.running, r.done
	r.background.Go(func() {
		err := concurrently(r.log, len(writes), func(i int) error { return writes[i].run(ctx) })
		if err == nil && measure != nil {
			err = measure(ctx)
		}
		done <- err
	})
	return nil
}

// await needs no context, since the round ends with the session's.
func (r *rounds) await() error {
	if r.done == nil {
		return nil
	}
	return r.finish(<-r.done)
}

func (r *rounds) finish(err error) error {
	writes := r.running
	r.running = nil
	r.done = nil
	if err != nil {
		return err
	}
	for _, w := range writes {
		switch {
		case w.refused == nil:
		case w.refused.number != nil && w.table.Shape.hasOpenNumber(w.refused.number.column):
			r.tables.takeMisfit(w.table, w.refused.number)
		default:
			r.tables.stop(w.table, fmt.Sprintf("%v, and run: tidemark capture resume %s", w.refused, r.def.Name))
		}
		if w.chunk == nil {
			continue
		}
		r.hasCompared = true
		if w.conversion != nil && w.conversion.hasKeptDeleted {
			w.table.noteReadAsUTC(w.conversion.readAsUTC)
		}
		if v := w.chunk.verification; v != nil {
			v.Differing += w.found.count
			v.Examples = append(v.Examples, w.found.examples[:min(len(w.found.examples), maxExamples-len(v.Examples))]...)
			w.table.isDirty = true
		}
	}
	return nil
}

// drain returns when everything that the session has received is durable.
func (r *rounds) drain(ctx context.Context) error {
	if err := r.start(ctx); err != nil {
		return err
	}
	return r.await()
}

func (w *tableWrite) run(ctx context.Context) error {
	end, err := w.target.tables.Writes.BeginWrite(ctx, w.target.table.ID)
	if err != nil {
		return err
	}
	defer end()
	err = w.target.apply(ctx, w.changes)
	if err == nil && w.truncates {
		err = w.target.clear(ctx, w.at)
	}
	if err == nil && w.chunk != nil {
		w.found, err = w.target.compare(ctx, w.chunk, w.at)
	}
	if err == nil && w.formerRows != nil {
		err = w.target.storeFormer(ctx, w.conversion, w.formerRows, w.at)
	}
	if refused, isRefused := errors.AsType[refusal](err); isRefused {
		w.refused = &refused
		return nil
	}
	return err
}
