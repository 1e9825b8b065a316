package broker

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// conn is one client connection. Two goroutines serve it:
//
//	reader   reads a frame, executes it, puts its answer into the queue; one request at a time, in order of arrival
//	writer   takes answers from the queue, completes each (waits for a flush, for records) and writes it; same order
//
// So answers leave in the order of requests; the appends of two Produce requests happen in that order, and the second is
// not held up by the flush of the first; a request sees the effects of the ones before it; and a parked fetch holds up
// only later requests of its own connection. The queue is bounded in requests and in bytes; when it is full the reader
// stops, and with it, through TCP, the client.
//
// Waking the writer usually wakes a thread too. So while the writer has nothing to do, the reader itself answers the fetches of a busy
// consumer; see [conn.answerDirectly].
//
// A connection always ends in the same way, whatever the cause: the reader stops; parked answers hurry; the writer drains
// the queue, as far as the client still reads; the socket is closed.
type conn struct {
	server *Server
	nc     net.Conn // the socket: for deadlines, addresses and closing
	stream net.Conn // for reading and writing: nc, or TLS over it
	info   backend.Connection
	opened time.Time

	ctx    context.Context // ends when the connection is abandoned: nothing can be written any more
	giveUp context.CancelFunc

	in         *bufio.Reader // the reader's
	clientID   string        // the reader's: from the last header
	lastCommit lastCommit    // the reader's
	requests   int64         // the reader's

	counted    bool          // towards the limits of connections; guarded by Server.mu
	login      loginState    // the reader's
	session    *auth.Session // the reader's
	mutedUntil atomic.Int64  // end of a pause for quotas, ns since opened; 0 if there is none

	// The reader's: who sends the requests, for RequestDone.
	rack         string
	follower     bool
	rackLookedUp bool // the follower's rack is from the metadata

	pipeline  pipeline
	redirects redirects
	window    window

	forwarding forwarding // the reader's

	writer *answerWriter // the writer's, and the reader's while no answer is waiting
	isBusy atomic.Bool   // the last fetch was answered within directWait

	queue   chan *outgoing // closed by the reader
	written chan struct{}  // has a value after the writer has finished an answer
	weight  atomic.Int64   // bytes of answers in the queue
	waiting atomic.Int64   // answers that are not written yet
	active  atomic.Int64   // when the last answer was written, ns since opened
	served  atomic.Bool    // an answer other than to ApiVersions was written

	reading    context.Context // ends when no more requests are read
	endReading context.CancelFunc

	mu struct {
		sync.Mutex
		reason backend.CloseReason // the first cause of the end
		cause  error
		// wasIdle says that the connection had been unused for a while when it ended.
		wasIdle bool
	}
}

// outgoing is an answer in the queue.
type outgoing struct {
	answer  answer
	weight  int64               // of the answer before it was written
	done    backend.RequestDone // complete except for what the writer adds
	arrived time.Time
	details *details

	throttle *throttle
}

// readBuffer is what an idle connection keeps for reading. It holds a small request whole; the body of a larger one
// bypasses it.
const readBuffer = 4 << 10

func newConn(s *Server, nc net.Conn, listener net.Addr, id uint64) *conn {
	c := &conn{
		server:  s,
		nc:      nc,
		stream:  nc,
		info:    backend.Connection{ID: id, Via: backend.Via{Listener: listener, Local: nc.LocalAddr()}, Remote: nc.RemoteAddr()},
		opened:  time.Now(),
		in:      bufio.NewReaderSize(nc, readBuffer),
		queue:   make(chan *outgoing, s.options.QueuedMaxRequests),
		written: make(chan struct{}, 1),
	}
	if local, ok := nc.RemoteAddr().(auth.LocalAddr); ok {
		c.session = local.Session
	}
	c.ctx, c.giveUp = context.WithCancel(context.Background())
	c.reading, c.endReading = context.WithCancel(c.ctx)
	return c
}

// serve is the life of a connection. It returns when both goroutines have ended and the socket is closed, and says how it
// came.
func (c *conn) serve() backend.ConnectionClosed {
	c.server.events.ConnectionOpened(c.info)
	var writer sync.WaitGroup
	if c.secure() {
		c.writer = &answerWriter{
			server: c.server, ctx: c.ctx, hurry: c.reading.Done(), nc: c.nc,
			sink: newSink(c.stream, c.server.options.ResponseWriteTimeout),
		}
		writer.Go(c.writeAnswers)
		c.readRequests()
	}
	c.login.stopTimeout()
	c.stopReading()
	c.forwarding.close()
	c.server.paths.release(c.forwarding.paths)
	close(c.queue)
	writer.Wait()
	c.hangUp()

	c.mu.Lock()
	defer c.mu.Unlock()
	return backend.ConnectionClosed{
		Connection: c.info,
		Reason:     c.mu.reason,
		Err:        c.mu.cause,
		ClientID:   c.clientID,
		Requests:   c.requests,
		Lasted:     time.Since(c.opened),
	}
}

// end records why the connection ends. Only the first cause counts; others follow from it.
func (c *conn) end(reason backend.CloseReason, cause error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.reason == "" {
		c.mu.reason, c.mu.cause = reason, cause
		isAnswered := c.waiting.Load() == 0
		unused := time.Since(c.opened) - time.Duration(c.active.Load())
		c.mu.wasIdle = reason == backend.ClosedIdle || (isAnswered && unused >= leastIdleTime)
	}
}

// leastIdleTime is after how long the end of an unused connection no longer shows that its client has died. Clients and proxies close
// such connections, usually after 20 s or more.
const leastIdleTime = 3 * time.Second

func (c *conn) wasIdle() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.wasIdle
}

// reason is the first cause of the end, or empty.
func (c *conn) reason() backend.CloseReason {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.reason
}

// resetOnClose makes the close of a TCP connection a reset.
func resetOnClose(nc net.Conn) {
	if tcp, ok := nc.(interface{ SetLinger(seconds int) error }); ok {
		_ = tcp.SetLinger(0) // on failure the close is an ordinary one
	}
}

// stopReading stops reading requests and makes parked answers hurry. Answers in progress are still written.
func (c *conn) stopReading() {
	c.endReading()
	// An error means that the socket is closed already, which has the same effect.
	_ = c.nc.SetReadDeadline(time.Unix(1, 0))
}

// hangUp closes the socket and ends every wait of the connection. A client whose connection is closed cleanly before it
// got an answer other than to ApiVersions takes that for a wrong security setting and gives up for good, as franz-go
// does; one whose connection is reset retries. So a shutdown resets connections that were never answered.
func (c *conn) hangUp() {
	c.giveUp()
	if !c.served.Load() && c.reason() == backend.ClosedShutdown {
		resetOnClose(c.nc)
	}
	_ = c.nc.Close() // a failure loses nothing: everything was written, or its write has failed
}

// writeAnswers is the writer goroutine.
func (c *conn) writeAnswers() {
	defer c.writer.alarm.close()
	for out := range c.queue {
		c.reportAnswer(out, c.writeAnswer(out))
		c.weight.Add(-out.weight)
		c.waiting.Add(-1)
		select {
		case c.written <- struct{}{}:
		default:
		}
	}
}

// directWait is for how long the reader waits for the records of a fetch. Meanwhile it notices neither a further request nor the
// client's end.
const directWait = 100 * time.Millisecond

// errWaitsLonger ends an answer's wait at [answerWriter.yieldAt]. The answer has sent nothing, and is written again.
var errWaitsLonger = errors.New("the answer waits longer")

// answerDirectly lets the reader complete and write the answer to a fetch. It reports false if that is left to the writer.
func (c *conn) answerDirectly(out *outgoing) bool {
	if out.done.Key != fetchKey || !c.isBusy.Load() || c.waiting.Load() > 0 || c.in.Buffered() > 0 {
		return false
	}
	c.waiting.Add(1)
	defer c.waiting.Add(-1)
	c.writer.yieldAt = out.arrived.Add(directWait)
	err := c.writeAnswer(out)
	c.writer.yieldAt = time.Time{}
	if errors.Is(err, errWaitsLonger) {
		return false
	}
	c.reportAnswer(out, err)
	return true
}

// writeAnswer completes and writes one answer, or drops it when the connection was abandoned.
func (c *conn) writeAnswer(out *outgoing) error {
	c.writer.sent, c.writer.throttle = 0, out.throttle
	if err := c.ctx.Err(); err != nil {
		return err
	}
	return c.guard(&out.done, func() error { return out.answer.write(c.writer) })
}

// reportAnswer follows writeAnswer, and ends the connection if that has failed.
func (c *conn) reportAnswer(out *outgoing, err error) {
	if err != nil {
		c.end(writeFailure(err), err)
		c.hangUp()
	}
	if c.writer.sent > 0 && out.done.Key != apiVersionsKey {
		c.served.Store(true)
	}
	out.done.BytesOut = c.writer.sent
	out.done.Latency = time.Since(out.arrived)
	c.active.Store(int64(out.arrived.Sub(c.opened) + out.done.Latency))
	if out.done.Key == fetchKey {
		c.isBusy.Store(out.done.Latency < directWait)
	}
	out.done.Err = err
	out.details.tell(&out.done)
	c.server.events.RequestDone(out.done)
}

// writeFailure is the reason to close a connection after writing an answer failed.
func writeFailure(err error) backend.CloseReason {
	var h *hangUp
	switch {
	case errors.As(err, &h):
		return h.reason
	case isTimeout(err):
		return backend.ClosedSlowResponse
	case isGone(err):
		return backend.ClosedByClient
	}
	return backend.ClosedWriteError
}

// readFailure is the reason to close a connection after reading failed inside a request.
func readFailure(err error) backend.CloseReason {
	switch {
	case isTimeout(err):
		return backend.ClosedSlowRequest
	case isGone(err):
		return backend.ClosedByClient
	}
	return backend.ClosedReadError
}

func isTimeout(err error) bool {
	var n net.Error
	return errors.As(err, &n) && n.Timeout()
}

// isGone reports whether the peer, or this side, has closed the connection.
func isGone(err error) bool {
	for _, gone := range []error{
		io.EOF, io.ErrUnexpectedEOF, io.ErrClosedPipe, net.ErrClosed, context.Canceled, syscall.ECONNRESET, syscall.EPIPE,
	} {
		if errors.Is(err, gone) {
			return true
		}
	}
	return false
}
