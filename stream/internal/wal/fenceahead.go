package wal

import (
	"context"
	"errors"
	"fmt"

	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/stream/internal/format"
)

// A writer that still runs can take the first free window before every attempt to fence it, and can delete objects before they are
// read. A takeover therefore first stops such a writer with a fence at a window that it has not reached. The distance doubles until
// the PUT succeeds, so the number of round trips grows with the logarithm of the writer's rate.
//
// That fence only bounds the log. The log still ends at the fence in its first free window, and nothing else is relied on for safety.

// errWindowTaken says that the writer has stored the window that was to be fenced.
var errWindowTaken = errors.New("the WAL's writer is still running")

// maxDistance is further, in windows, than a writer gets during one attempt.
const maxDistance = 1 << 20

// fencesAhead is what a takeover remembers of a running writer between its attempts.
type fencesAhead struct {
	newest   int64   // the highest window that is known to have an object
	distance int64   // of the last attempt from newest, in windows
	placed   []int64 // the windows of the fences, in rising order
}

// fenceAhead puts a fence beyond the newest known object. It reports false if that object is such a fence already.
func (t *Takeover) fenceAhead(ctx context.Context) (placed bool, err error) {
	a := &t.ahead
	if len(a.placed) > 0 && a.placed[len(a.placed)-1] >= a.newest {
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
		a.placed = append(a.placed, window)
		return true, nil
	}
	return false, fmt.Errorf("%w: no fence within %d windows has stopped it", errWindowTaken, maxDistance)
}

// removeFencesAhead deletes the fences of fenceAhead, except one at the window where the log has ended. Any that it fails to delete
// are harmless, and expire like other fences.
func (t *Takeover) removeFencesAhead(ctx context.Context, end int64) {
	var keys []string
	for _, window := range t.ahead.placed {
		if window != end {
			keys = append(keys, t.key(window))
		}
	}
	_ = DeleteAll(ctx, t.Store, keys)
	t.ahead = fencesAhead{}
}
