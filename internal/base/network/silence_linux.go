package network

import (
	"net"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// watched has the open connections that have a [silenceWatch].
var watched sync.Map

// silenceWatch gives a connection TCP_USER_TIMEOUT only while its peer's machine is not answering. If that option were always set,
// Linux would also end a connection whose peer answers every packet, but reads slowly or not at all.
type silenceWatch struct {
	conn    *net.TCPConn
	raw     syscall.RawConn
	timeout time.Duration
	isArmed bool
}

// checksPerTimeout sets the option before the last retransmission within the timeout, after which Linux still ends the wait on time.
const checksPerTimeout = 5

// limitRetransmissions may be called again for a connection, and the first timeout stays.
func limitRetransmissions(conn *net.TCPConn, timeout time.Duration) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return
	}
	if _, isWatched := watched.LoadOrStore(conn, struct{}{}); !isWatched {
		w := &silenceWatch{conn: conn, raw: raw, timeout: timeout}
		w.check()
	}
}

// check repeats itself until the connection is closed.
func (w *silenceWatch) check() {
	if err := w.raw.Control(w.update); err != nil {
		watched.Delete(w.conn)
		return
	}
	time.AfterFunc(w.timeout/checksPerTimeout, w.check)
}

func (w *silenceWatch) update(fd uintptr) {
	info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
	if err != nil {
		return
	}
	// A full receive buffer is probed at growing intervals, so the time since the last acknowledgement alone proves nothing.
	isUnanswered := info.Retransmits > 0 || info.Probes > 1
	isSilent := isUnanswered && time.Duration(info.Last_ack_recv)*time.Millisecond >= w.timeout/checksPerTimeout
	if isSilent == w.isArmed {
		return
	}
	w.isArmed = isSilent
	millis := 0
	if isSilent {
		millis = int(w.timeout.Milliseconds())
	}
	_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, millis)
}
