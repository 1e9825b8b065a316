package backend

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
)

// Groups is what the broker asks of the group coordinator. All methods are safe for concurrent use.
type Groups interface {
	// Find returns the id of the node that coordinates a group. It creates the offsets topic if there is none, which may
	// block until ctx ends. Errors match coordinator.ErrNotAvailable.
	Find(ctx context.Context, group string) (node int32, err error)

	// Submit hands over a request and does not wait. Requests of one group are processed in the order of the calls. The
	// request belongs to the coordinator from then on.
	Submit(req coordinator.Request) GroupCall

	// List returns the groups that this node coordinates, sorted. It waits for every shard, at most until ctx ends.
	List(ctx context.Context) *coordinator.Listing
}

// GroupCall is a submitted request.
type GroupCall interface {
	// Done is closed when there is an answer.
	Done() <-chan struct{}

	// Answer has the type that the request documents. It may be called once Done is closed, and reveals nothing that a
	// crash could undo.
	Answer() coordinator.Answer
}
