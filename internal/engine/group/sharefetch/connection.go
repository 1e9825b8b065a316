package sharefetch

import (
	"context"
	"time"
)

// Connection is the connection of a member. If it ends while in use, the member has probably died, so its session is closed and its
// records go to others at once. An idle one may be closed by the client, the server or the network while the member works on its
// records. The session then stays until their locks have run out, and the member may continue it on another connection.
type Connection struct {
	// Context ends with the connection.
	Context context.Context
	// WasIdle is called after that. Nil means false.
	WasIdle func() bool
}

func (s *Session) bindLocked(c Connection) {
	s.unbind()
	stop := context.AfterFunc(c.Context, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.checkConnectionLocked()
	})
	s.connection, s.isOffline = c, false
	s.unbind = func() { stop() }
}

// checkConnectionLocked acts on the end of the session's connection, if it has ended.
func (s *Session) checkConnectionLocked() {
	c := s.connection
	if s.closed || c.Context.Err() == nil {
		return
	}
	leftMs := s.locksEnd - s.manager.now()
	if leftMs <= 0 || c.WasIdle == nil || !c.WasIdle() {
		s.closeLocked()
		return
	}
	locks, cancel := context.WithTimeout(s.manager.life, time.Duration(leftMs)*time.Millisecond)
	s.bindLocked(Connection{Context: locks})
	unbind := s.unbind
	s.isOffline = true
	s.unbind = func() {
		unbind()
		cancel()
	}
}
