package streamhost

import (
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/stream"
)

// These mirror the types of package observe, which says what each field means and links the exporters of metrics and traces.

// Events receives what happens to streams. Each function may be nil.
type Events struct {
	Engine    stream.Events
	TakeOver  func(TakeOverEvent)
	LeaseLeft func(LeaseLeftEvent)
}

// TakeOverEvent reports an attempt to take over the WAL of a dead node.
type TakeOverEvent struct {
	Node int32
	Own  bool
	Took time.Duration
	Try  int
	Err  error
}

// LeaseLeftEvent reports that the node has left the metadata lease to others.
type LeaseLeftEvent struct {
	Err            error
	Failing, Pause time.Duration
}

// State counts streams, their objects, and calls to the store.
type State struct {
	Streams, Objects, SetObjects, Destroyed, DeadLogs int
	StoreCalls, StoreWaiting                          int
}
