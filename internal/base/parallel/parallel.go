// Package parallel runs many small tasks, a few at the same time.
package parallel

import (
	"context"

	"golang.org/x/sync/errgroup"
)

// Each calls f for the numbers from 0 to n-1, up to workers of them at the same time, and returns when the last call has
// returned. Once ctx has ended no further calls are started, and if one was left out the context's cause is returned.
func Each(ctx context.Context, n, workers int, f func(i int)) error {
	var group errgroup.Group
	group.SetLimit(max(workers, 1))
	for i := range n {
		group.Go(func() error {
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			f(i)
			return nil
		})
	}
	return group.Wait()
}
