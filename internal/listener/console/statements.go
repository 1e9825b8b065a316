package console

import (
	"context"
	"net/http"
	"sync"
)

const (
	rememberedStatements = 1000
	maxStatementIDBytes  = 100
)

var (
	errCancelled       = refusal(http.StatusConflict, "the statement was cancelled")
	errCancelledInTime = refusal(http.StatusConflict, "the statement was cancelled. Nothing was stored or changed")
	errRepeated        = refusal(http.StatusConflict,
		"the statement arrived a second time, as after a lost connection, and was not run again; check whether the first has taken effect")
)

// statementKey keeps callers from cancelling each other's statements.
type statementKey struct{ caller, id string }

// statements has those that their callers gave an id. With it a caller can cancel a write and still get its answer, which hanging up
// would lose. An id also keeps a write from running twice: browsers resend a request by themselves if its connection breaks.
// The zero value is ready for use.
type statements struct {
	mu      sync.Mutex
	cancels map[statementKey]context.CancelCauseFunc
	ended   []statementKey // oldest first
}

// begin returns the context of a statement. The caller must call end unless it fails.
func (s *statements) begin(ctx context.Context, key statementKey) (_ context.Context, end func(), _ error) {
	if len(key.id) > maxStatementIDBytes {
		return nil, nil, invalid("id has at most %d bytes", maxStatementIDBytes)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, isKnown := s.cancels[key]; isKnown {
		return nil, nil, errRepeated
	}
	if s.cancels == nil {
		s.cancels = map[statementKey]context.CancelCauseFunc{}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	s.cancels[key] = cancel
	return ctx, func() {
		cancel(nil)
		s.end(key)
	}, nil
}

func (s *statements) end(key statementKey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cancels[key] = nil
	s.ended = append(s.ended, key)
	if len(s.ended) > rememberedStatements {
		delete(s.cancels, s.ended[0])
		s.ended = s.ended[1:]
	}
}

// cancel reports whether the statement was running.
func (s *statements) cancel(key statementKey) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	cancel := s.cancels[key]
	if cancel != nil {
		cancel(errCancelled)
	}
	return cancel != nil
}
