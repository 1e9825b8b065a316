package auth

import (
	"context"
	"sync"
)

type (
	contextKey   struct{}
	initiatorKey struct{}
)

// request is the session of a call and what the call was authorized to do.
type request struct {
	session *Session

	mu      sync.Mutex
	granted map[grant]struct{}
}

type grant struct {
	op       Operation
	resource Resource
}

// NewContext returns the context of one call of a session.
func NewContext(ctx context.Context, s *Session) context.Context {
	if s == nil {
		return ctx
	}
	return context.WithValue(ctx, contextKey{}, &request{session: s, granted: map[grant]struct{}{}})
}

// WithoutSession returns a context for work that was authorized and goes on with the rights of the node.
func WithoutSession(ctx context.Context) context.Context {
	ctx = context.WithValue(ctx, initiatorKey{}, Initiator(ctx))
	return context.WithValue(ctx, contextKey{}, nil)
}

// Initiator returns the session to name in the audit log: that of the call, or the one that [WithoutSession] has removed.
func Initiator(ctx context.Context) *Session {
	if s := FromContext(ctx); s != nil {
		return s
	}
	s, _ := ctx.Value(initiatorKey{}).(*Session)
	return s
}

// OnBehalfOf returns ctx with the session of another call. What it is granted counts for [Recheck] of that call too.
func OnBehalfOf(ctx, caller context.Context) context.Context {
	return context.WithValue(ctx, contextKey{}, caller.Value(contextKey{}))
}

// Delegate is the remote address of a child process that makes calls for the node's callers.
type Delegate struct {
	// Caller returns the context of the call that the process is serving, or nil if there is none.
	Caller func() context.Context
}

// Network implements net.Addr.
func (Delegate) Network() string { return "delegate" }

func (Delegate) String() string { return "delegate" }

// FromContext returns the session of a call. It is nil on a listener without access control.
func FromContext(ctx context.Context) *Session {
	if r, ok := ctx.Value(contextKey{}).(*request); ok {
		return r.session
	}
	return nil
}

// Authorize is [Session.Authorize] for the session of a call. It records the grant for [Recheck].
func Authorize(ctx context.Context, op Operation, resource Resource) error {
	r, ok := ctx.Value(contextKey{}).(*request)
	if !ok {
		return nil
	}
	if err := r.session.Authorize(op, resource); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.granted[grant{op, resource}] = struct{}{}
	return nil
}

// Recheck returns an error if the session of a running call has ended, or has lost a right that [Authorize] granted it.
func Recheck(ctx context.Context) error {
	r, ok := ctx.Value(contextKey{}).(*request)
	if !ok {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for g := range r.granted {
		if err := r.session.Authorize(g.op, g.resource); err != nil {
			return err
		}
	}
	return r.session.Check()
}

// Allowed is [Session.Lists] for the session of a call.
func Allowed(ctx context.Context, op Operation, r Resource) bool {
	return FromContext(ctx).Lists(op, r)
}

// AuthorizeCreate is [Session.AuthorizeCreate] for the session of a call.
func AuthorizeCreate(ctx context.Context, name string) error {
	return FromContext(ctx).AuthorizeCreate(name)
}

// AuthorizeProducer is [Session.AuthorizeProducer] for the session of a call.
func AuthorizeProducer(ctx context.Context) error { return FromContext(ctx).AuthorizeProducer() }

// Login is one SASL exchange. It is called with each message of the client, until it returns a session or an error.
type Login func(ctx context.Context, message []byte) (reply []byte, session *Session, err error)
