// Package lifetime has what subsystems need to end with their owner. It has no dependency, so libraries can use it.
package lifetime

import (
	"context"
	"errors"
)

// ErrClosed is the cause of contexts that the node's shutdown cancelled.
var ErrClosed = errors.New("node: closed")

// Until returns a context that also ends when done is closed.
func Until(ctx context.Context, done <-chan struct{}) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		select {
		case <-done:
			cancel()
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}
