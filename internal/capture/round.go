package capture

import (
	"context"
	"errors"
	"fmt"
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

// rounds writes to the tables in the background, while the session gathers what comes next.
type rounds struct {
	next           map[*table]*tableWrite
	bytes, changes int
	chunkBytes     int
	// running is written until done has a result. done is nil between rounds.
	running []*tableWrite
	done    chan error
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

func (r *rounds) isFull() bool {
	return r.bytes >= roundBytes || r.changes >= roundChanges || r.chunkBytes >= roundChunkBytes
}

// flushChunk must come before anything is added for a table, since a chunk is the last part of its write. The chunks of several
// tables share a round otherwise.
func (s *session) flushChunk(ctx context.Context, t *table) error {
	if w := s.rounds.next[t]; w != nil && w.chunk != nil {
		return s.startRound(ctx)
	}
	return nil
}

// startRound waits for the running round, and starts the next one.
func (s *session) startRound(ctx context.Context) error {
	if err := s.awaitRound(); err != nil {
		return err
	}
	r := &s.rounds
	for t, w := range r.next {
		if t.Stopped == "" {
			r.running = append(r.running, w)
		}
	}
	clear(r.next)
	r.bytes = 0
	r.changes = 0
	r.chunkBytes = 0
	measure := s.planMeasuring(r.running)
	if len(r.running) == 0 && measure == nil {
		return nil
	}
	r.done = make(chan error, 1)
	writes, done := r.running, r.done
	s.background.Go(func() {
		err := concurrently(s.log, len(writes), func(i int) error { return writes[i].run(ctx) })
		if err == nil && measure != nil {
			err = measure(ctx)
		}
		done <- err
	})
	return nil
}

// awaitRound needs no context, since the round ends with the session's.
func (s *session) awaitRound() error {
	if s.rounds.done == nil {
		return nil
	}
	return s.finishRound(<-s.rounds.done)
}

func (s *session) finishRound(err error) error {
	writes := s.rounds.running
	s.rounds.running = nil
	s.rounds.done = nil
	if err != nil {
		return err
	}
	for _, w := range writes {
		switch {
		case w.refused == nil:
		case w.refused.number != nil && w.table.Shape.hasOpenNumber(w.refused.number.column):
			s.takeMisfit(w.table, w.refused.number)
		default:
			s.stopTable(w.table, fmt.Sprintf("%v, and run: tidemark capture resume %s", w.refused, s.def.Name))
		}
		if w.chunk == nil {
			continue
		}
		s.hasCompared = true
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
func (s *session) drain(ctx context.Context) error {
	if err := s.startRound(ctx); err != nil {
		return err
	}
	return s.awaitRound()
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
