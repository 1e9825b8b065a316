// Package inorder reads many parts, such as the buckets of a table, and passes on their items in the order of the parts. Small parts
// mostly wait for a store or a server, so several of them are read ahead.
package inorder

import (
	"context"
	"fmt"
	"runtime/debug"
	"sync"
)

const (
	// maxAhead is how many parts are read beside the current one.
	maxAhead = 40
	// aheadBytes is what those may take together, if they are as large as the last part.
	aheadBytes = 8 << 20
	// heldBytes is what a part collects before it waits for its turn.
	heldBytes = 256 << 10
)

// Emit passes on an item of a part. bytes estimates the memory that reading the item has taken. After an error the read must end.
type Emit[T any] func(item T, bytes int64) error

// Each calls read for the parts from 0 to n-1, possibly at the same time, and calls use with their items, in order and in the
// caller's goroutine. It returns the first error in that order, once all reads have ended. A panic of a read becomes the caller's.
//
// Nothing is read ahead of the first part, and little after a large one. So a caller that stops early wastes little.
func Each[T any](ctx context.Context, n int, read func(ctx context.Context, part int, emit Emit[T]) error, use func(T) error) error {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()

	started := map[int]*early[T]{}
	ahead := 0
	for current := range n {
		for part := current + 1; part <= min(current+ahead, n-1); part++ {
			if started[part] != nil {
				continue
			}
			e := &early[T]{full: make(chan struct{}), rest: make(chan sized[T])}
			started[part] = e
			running.Go(func() {
				e.run(ctx, func(emit Emit[T]) error { return read(ctx, part, emit) })
			})
		}
		var total int64
		emit := func(item T, bytes int64) error {
			total += bytes
			return use(item)
		}
		var err error
		if e := started[current]; e != nil {
			delete(started, current)
			err = e.drain(emit)
		} else {
			err = read(ctx, current, emit)
		}
		if err != nil {
			return err
		}
		ahead = min(2*ahead+1, maxAhead, int(aheadBytes/max(total, 1)))
	}
	return nil
}

type sized[T any] struct {
	item  T
	bytes int64
}

// early is a part whose read has begun before its turn.
type early[T any] struct {
	held []sized[T]
	full chan struct{} // closed when held is final
	rest chan sized[T] // the later items; closed when err and panicked are final

	err      error
	panicked string
}

func (e *early[T]) run(ctx context.Context, read func(Emit[T]) error) {
	stopHolding := sync.OnceFunc(func() { close(e.full) })
	defer close(e.rest)
	defer stopHolding()
	defer func() {
		if cause := recover(); cause != nil {
			e.panicked = fmt.Sprintf("%v\n%s", cause, debug.Stack())
		}
	}()
	var total int64
	e.err = read(func(item T, bytes int64) error {
		total += bytes
		if total <= heldBytes {
			e.held = append(e.held, sized[T]{item, bytes})
			return nil
		}
		stopHolding()
		select {
		case e.rest <- sized[T]{item, bytes}:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
}

func (e *early[T]) drain(emit Emit[T]) error {
	<-e.full
	for _, s := range e.held {
		if err := emit(s.item, s.bytes); err != nil {
			return err
		}
	}
	for s := range e.rest {
		if err := emit(s.item, s.bytes); err != nil {
			return err
		}
	}
	if e.panicked != "" {
		panic(e.panicked)
	}
	return e.err
}
