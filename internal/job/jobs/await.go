package jobs

import (
	"context"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/meta"
)

// Await waits for a job, on whichever node that runs. It calls check until that is done or fails: after each change of the metadata,
// and otherwise at the intervals of poll. If ctx ends first, it returns the cause. A check that always changed the metadata would be
// repeated without delay.
func Await(ctx context.Context, log *meta.Log, poll backoff.Policy, check func() (isDone bool, err error)) error {
	for try := 0; ctx.Err() == nil || try == 0; try++ {
		changed := log.Changes()
		if isDone, err := check(); isDone || err != nil {
			return err
		}
		select {
		case <-changed:
		case <-time.After(poll.Delay(try)):
		case <-ctx.Done():
		}
	}
	return context.Cause(ctx)
}
