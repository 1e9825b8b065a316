package wal

import (
	"context"
	"errors"
	"fmt"

	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/objstore"
)

// A writer that still runs can take the first free window before every attempt to fence it, and can delete objects before they are
// read. A takeover therefore first stops such a writer with a fence at a window that it has not reached. The distance doubles until
// the PUT succeeds, so the number of round trips grows with the logarithm of the writer's rate.
//
// The log still ends at the fence in its first free window. A takeover must not delete its other fences, because it cannot know
// whether one of them ends the log for another takeover:
//
//  1. A puts a fence ahead of the writer, and is then delayed.
//  2. B finds that fence in the first free window, ends the log there, and deletes the recovered objects below it.
//  3. A lists the log again, finds a hole where those objects were, and takes that for the end.
//
// If A now deleted its fence ahead, the writer could store that window, and acknowledge records that B has not recovered.

// errWindowTaken says that the writer has stored the window that was to be fenced.
var errWindowTaken = errors.New("the WAL's writer is still running")

// maxDistance is further, in windows, than a writer gets during one attempt.
const maxDistance = 1 << 20

// fencesAhead is what a takeover remembers of a running writer between its attempts.
type fencesAhead struct {
	newest   int64 // the highest window that is known to have an object
	distance int64 // of the last attempt from newest, in windows
	placed   int64 // the window of the last fence that was put ahead, or 0
}

// fenceAhead puts a fence beyond the newest known object. It reports false if that object is such a fence already.
func (t *Takeover) fenceAhead(ctx context.Context) (placed bool, err error) {
	a := &t.ahead
	if a.placed > 0 && a.placed >= a.newest {
		return false, nil
	}
	for a.distance < maxDistance {
		a.distance = max(1, 2*a.distance)
		window := max(a.newest, t.Start) + a.distance*format.Window
		_, err := t.putFence(ctx, window, t.seen.Trim)
		if errors.Is(err, objstore.ErrExists) {
			a.newest = window
			continue
		}
		if err != nil {
			return false, err
		}
		a.placed = window
		return true, nil
	}
	return false, fmt.Errorf("%w: no fence within %d windows has stopped it", errWindowTaken, maxDistance)
}
