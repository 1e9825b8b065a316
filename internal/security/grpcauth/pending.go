package grpcauth

import (
	"io"
	"sync/atomic"
)

// maxPendingLogins bounds the memory of connections without a login: gRPC gives each a read buffer.
const maxPendingLogins = 512

// pendingLogins closes a connection that has not logged in when maxPendingLogins newer ones have arrived. Refusing the new ones
// instead would let idle connections lock everybody out.
type pendingLogins struct {
	arrivals atomic.Uint64
	slots    [maxPendingLogins]atomic.Pointer[io.Closer]
}

// add registers a connection until loggedIn is called, which may be done repeatedly.
func (p *pendingLogins) add(conn io.Closer) (loggedIn func()) {
	slot := &p.slots[p.arrivals.Add(1)%maxPendingLogins]
	if oldest := slot.Swap(&conn); oldest != nil {
		_ = (*oldest).Close() // it may have ended already
	}
	return func() { slot.CompareAndSwap(&conn, nil) }
}
