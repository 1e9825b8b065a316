package pgserver

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"
)

const (
	// flushBytes is how much of a result is collected for one write, and idleBytes the largest buffer that an idle connection keeps.
	flushBytes = 128 << 10
	idleBytes  = 8 << 10
	// keptBytes is the largest buffer that is kept between two writes. No budget covers it while the next row is awaited.
	keptBytes = 1 << 20
	// peekBytes is how much a client may send during a statement before its disconnection goes unnoticed.
	peekBytes = 8 << 10
	// watchDelay spares short statements the cost of watching the socket.
	watchDelay  = 100 * time.Millisecond
	headerBytes = 5
	// closeTime is how long a client has to take its last messages.
	closeTime = 250 * time.Millisecond
)

var errDisconnected = errors.New("the client has disconnected")

// wire is the socket of a connection, with its buffers. Only interrupt may be called by another goroutine.
type wire struct {
	socket net.Conn
	conn   net.Conn // the socket, or TLS over it
	reader *bufio.Reader
	// messages only decodes, since rows are encoded straight into out. It reads through frame, and so never beyond a message.
	messages     *pgproto3.Backend
	frame        io.LimitedReader
	out          []byte
	writeTimeout time.Duration
	err          error // from the first write that failed

	mu            sync.Mutex // guards the fields below, and orders changes of the deadlines
	isInterrupted bool
	isWatched     bool
	hasTimer      bool
	peeking       chan struct{} // is closed when peek returns; nil unless that reads for the running statement
}

// use makes conn the connection. It drops what was read ahead, which must not count as encrypted.
func (w *wire) use(conn net.Conn) {
	w.conn = conn
	w.reader = bufio.NewReaderSize(conn, peekBytes)
	w.frame.R = w.reader
	w.newDecoder(maxLoginBytes)
}

// newDecoder also drops the last message of each kind, which a decoder keeps.
func (w *wire) newDecoder(maxBytes int) {
	w.messages = pgproto3.NewBackend(&w.frame, nil)
	w.messages.SetMaxBodyLen(maxBytes)
}

// next waits for a message, and returns its kind and the size of its body without reading it. A wrong size may be negative.
func (w *wire) next() (kind byte, size int, _ error) {
	header, err := w.reader.Peek(headerBytes)
	if err != nil {
		return 0, 0, err
	}
	return header[0], int(int32(binary.BigEndian.Uint32(header[1:]))) - 4, nil
}

// receive returns the next message, which is valid until the one after it is read.
func (w *wire) receive() (pgproto3.FrontendMessage, error) {
	_, size, err := w.next()
	if err != nil {
		return nil, err
	}
	w.frame.N = headerBytes + int64(max(size, 0))
	return w.messages.Receive()
}

// skip reads the next message, whose body has a size, and keeps nothing of it.
func (w *wire) skip(size int) error {
	_, err := w.reader.Discard(headerBytes + size)
	return err
}

// interrupt fails all reads, and soon all writes.
func (w *wire) interrupt() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.isInterrupted = true
	_ = w.socket.SetReadDeadline(time.Now()) // these fail only on a closed socket
	_ = w.socket.SetWriteDeadline(time.Now().Add(closeTime))
}

// setDeadline calls a setter of the socket, unless that would undo interrupt.
func (w *wire) setDeadline(set func(time.Time) error, t time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.isInterrupted {
		_ = set(t) // the next read or write reports a closed socket
	}
}

// send buffers a message.
func (w *wire) send(m pgproto3.BackendMessage) {
	out, err := m.Encode(w.out)
	if err != nil {
		w.err = err
		return
	}
	w.out = out
}

func (w *wire) flush() error {
	if w.err == nil && len(w.out) > 0 {
		w.setDeadline(w.socket.SetWriteDeadline, time.Now().Add(w.writeTimeout))
		_, w.err = w.conn.Write(w.out)
	}
	w.out = w.out[:0]
	if cap(w.out) > keptBytes {
		w.out = nil
	}
	return w.err
}

// finish sends the last messages, if the client takes them.
func (w *wire) finish() {
	w.interrupt()
	_ = w.flush() // the connection ends anyway
}

// watch calls disconnected if the client goes before unwatch is called. Nothing else may read meanwhile. Statements that follow each
// other quickly share one timer, since starting a timer can wake another thread.
func (w *wire) watch(disconnected context.CancelCauseFunc) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.isWatched = true
	if !w.hasTimer {
		w.hasTimer = true
		time.AfterFunc(watchDelay, func() { w.peek(disconnected) })
	}
}

// peek reads ahead until the client goes or unwatch is called, if a statement is running.
func (w *wire) peek(disconnected context.CancelCauseFunc) {
	w.mu.Lock()
	w.hasTimer = false
	if !w.isWatched {
		w.mu.Unlock()
		return
	}
	peeking := make(chan struct{})
	defer close(peeking)
	w.peeking = peeking
	w.mu.Unlock()
	var err error
	for err == nil {
		_, err = w.reader.Peek(w.reader.Buffered() + 1)
	}
	if !errors.Is(err, os.ErrDeadlineExceeded) && !errors.Is(err, bufio.ErrBufferFull) {
		disconnected(errDisconnected)
	}
}

func (w *wire) unwatch() {
	w.mu.Lock()
	peeking := w.peeking
	w.peeking = nil
	w.isWatched = false
	w.mu.Unlock()
	if peeking != nil {
		w.setDeadline(w.socket.SetReadDeadline, time.Now())
		<-peeking
		w.setDeadline(w.socket.SetReadDeadline, time.Time{})
	}
}
