package flightlimit

import (
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/base/budget"
	"github.com/tidemark-io/tidemark/internal/base/bufpool"
)

// stallTimeout is how long a client may take for each chunk of a message while others wait for the memory that it holds.
const stallTimeout = 10 * time.Second

var (
	errStalled   = status.Error(codes.DeadlineExceeded, "the message came too slowly while other calls waited for its memory")
	errNoRequest = status.Error(codes.InvalidArgument, "the call has no request")
	errEnded     = status.Error(codes.Canceled, "the call has ended")
)

// Receiver is the stream of one call. Until [Receiver.AdmitBatches] it accepts only documents, whose memory is released by that
// call or by the first reply. All memory is released when the call ends.
type Receiver struct {
	grpc.ServerStream
	ctx         context.Context
	limiter     *Limiter
	transport   transport // nil if gRPC has none
	single      bool      // the client sends exactly one message
	maxDocument int
	pool        *bufpool.Pool // may be nil
	buffer      []byte        // of the last message, until it is taken

	mu      sync.Mutex
	batches *budgets // nil until the call is authorized to send any
	shares  []share
	message int // counts the messages that were begun
	closed  bool
}

// share is what one message holds of a budget.
type share struct {
	message int // 0 for a document
	budget  *budget.Budget
	bytes   int64
}

// Context implements grpc.ServerStream.
func (r *Receiver) Context() context.Context { return r.ctx }

// SendMsg implements grpc.ServerStream.
func (r *Receiver) SendMsg(m any) error {
	r.release(0)
	return r.ServerStream.SendMsg(m)
}

// AdmitBatches lets the later messages of an authorized call be batches. No RecvMsg may be in progress.
func (r *Receiver) AdmitBatches(scope Scope) {
	r.release(0)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.batches = &r.limiter.batches[scope]
}

// UsePool makes later messages arrive in buffers of a pool. No RecvMsg may be in progress.
func (r *Receiver) UsePool(pool *bufpool.Pool) { r.pool = pool }

// TakeBuffer hands the caller of RecvMsg the buffer that the body of the last message may alias, or nil.
func (r *Receiver) TakeBuffer() []byte {
	buffer := r.buffer
	r.buffer = nil
	return buffer
}

// Last returns the function that releases the memory of the batch that was received last. It may be called repeatedly, from any
// goroutine. A handler that waits for its client must call it first.
func (r *Receiver) Last() (release func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.batches == nil {
		return func() {}
	}
	message := r.message
	return func() { r.release(message) }
}

func (r *Receiver) release(message int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.shares = slices.DeleteFunc(r.shares, func(s share) bool {
		if s.message == message {
			s.budget.Release(s.bytes)
		}
		return s.message == message
	})
}

func (r *Receiver) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range r.shares {
		s.budget.Release(s.bytes)
	}
	r.shares, r.closed = nil, true
}

// acquire waits until the current message may hold n bytes of a budget.
func (r *Receiver) acquire(b *budget.Budget, n int) error {
	if n <= freeBytes {
		return nil
	}
	if err := r.mayWait(b); err != nil {
		return err
	}
	s := share{budget: b, bytes: b.Share(int64(n))}
	if err := b.Acquire(r.ctx, s.bytes); err != nil {
		return status.FromContextError(r.ctx.Err()).Err()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		b.Release(s.bytes)
		return errEnded
	}
	s.message = r.message
	r.shares = append(r.shares, s)
	return nil
}

// mayWait refuses a document that would wait for a share of its own call, or behind too many others.
func (r *Receiver) mayWait(b *budget.Budget) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.batches != nil {
		return nil
	}
	if slices.ContainsFunc(r.shares, func(s share) bool { return s.budget == b }) {
		return status.Errorf(codes.InvalidArgument, "a second message of more than %d bytes before the first batch", freeBytes)
	}
	if _, waiting := b.Used(); waiting >= maxWaitingDocuments {
		return status.Error(codes.Unavailable, "too many large requests are waiting for memory")
	}
	return nil
}

// holdsUpOthers reports whether other calls wait for a budget of which the current message, or a document, has a share.
func (r *Receiver) holdsUpOthers() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(r.shares, func(s share) bool {
		_, waiting := s.budget.Used()
		return s.message == r.message && waiting > 0
	})
}

// watchStall ends the call if it holds up others and stop is not called in time. Ending it interrupts its reads.
func (r *Receiver) watchStall() (stop func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !slices.ContainsFunc(r.shares, func(s share) bool { return s.message == r.message }) {
		return func() {}
	}
	var mu sync.Mutex // orders stop and a timer that sets itself again; taken before r.mu
	var timer *time.Timer
	stopped := false
	check := func() {
		mu.Lock()
		defer mu.Unlock()
		switch {
		case stopped:
		case r.holdsUpOthers():
			_ = r.transport.WriteStatus(status.Convert(errStalled)) // fails if the call has ended anyway
		default:
			timer.Reset(time.Second)
		}
	}
	timer = time.AfterFunc(stallTimeout, check) // check reads timer only after it had r.mu
	return func() {
		mu.Lock()
		defer mu.Unlock()
		stopped = true
		timer.Stop()
	}
}
