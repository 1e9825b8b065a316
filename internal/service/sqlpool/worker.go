package sqlpool

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// A worker reads lines of JSON: its settings, then requests. A reply is one of these bytes, the length of its payload as a
// little-endian uint64, and the payload. Each request ends with replyDone or replyError.
const (
	replyReady      = 'R' // a sandbox as JSON
	replySchema     = 'S' // an encapsulated Arrow message, as are the next two
	replyParameters = 'P'
	replyBatch      = 'B'
	replyWrite      = 'W' // what a statement does with its rows, as JSON; it comes first, and alone unless the request may write
	replyWarning    = 'N' // text for the caller, before any other reply
	replyCacheable  = 'C' // dependencies as JSON, after a result that may be cached
	replyError      = 'E' // a failure as JSON
	replyDone       = 'D'
)

// maxReplyBytes bounds a row, since a worker divides larger batches.
const maxReplyBytes = 64 << 20

type request struct {
	Statement
	Describe bool `json:"describe,omitempty"`
	MayWrite bool `json:"may_write,omitempty"`
}

// replyFunc takes a reply other than the last one. Its error ends the request.
type replyFunc func(kind byte, payload []byte) error

// exchangeFunc has a worker of this or another node answer a request.
type exchangeFunc func(r request, handle replyFunc) error

// worker is a child process. It runs a user's statements, so its replies are checked like those of a client.
type worker struct {
	user     string
	tooLarge error // for a statement that needs more memory than the worker has
	pid      int
	requests io.Writer
	replies  io.Reader

	life   context.Context
	stop   context.CancelFunc // kills the process
	exited chan struct{}
	exit   error    // to be read after exited is closed
	stderr lastLine // likewise

	caller   atomic.Pointer[context.Context] // of the running request, or nil
	reusable atomic.Bool                     // all replies to the last request were read
	expiry   *time.Timer                     // while it is idle; guarded by the pool's mutex

	hasRunStatements atomic.Bool // and not only the tasks of views
	isRetired        bool        // it takes no more requests; guarded by the pool's mutex
}

// kill returns when the process has exited.
func (w *worker) kill() {
	w.stop()
	<-w.exited
}

func (w *worker) greet(s settings) (confined sandbox, _ error) {
	if err := json.NewEncoder(w.requests).Encode(s); err != nil {
		return confined, err
	}
	kind, payload, err := w.receive()
	if err != nil {
		return confined, err
	}
	if kind != replyReady {
		return confined, unexpected(kind)
	}
	return confined, json.Unmarshal(payload, &confined)
}

// run sends a result to out. Without beginWrite, a statement that writes is not run.
func run(exchange exchangeFunc, s Statement, out Output, beginWrite func(write []byte) error) error {
	var decoder *arrowbatch.StreamDecoder
	writes := false
	err := exchange(request{Statement: s, MayWrite: beginWrite != nil}, func(kind byte, payload []byte) error {
		if kind == replyWrite && !writes && decoder == nil {
			writes = true
			if beginWrite == nil {
				return nil
			}
			return beginWrite(payload)
		}
		if writes && beginWrite == nil {
			return unexpected(kind)
		}
		metadata, body, err := arrowbatch.Decapsulate(payload)
		if err != nil {
			return err
		}
		if kind == replySchema && decoder == nil {
			if decoder, err = arrowbatch.NewStreamDecoder(metadata); err != nil {
				return err
			}
			return out.Begin(decoder.Schema())
		}
		if kind != replyBatch || decoder == nil {
			return unexpected(kind)
		}
		message, err := arrowbatch.ParseMessage(metadata, body)
		if err != nil {
			return err
		}
		rows, err := decoder.Decode(message)
		if err != nil || rows == nil {
			return err
		}
		return out.Send(rows)
	})
	if err == nil && writes && beginWrite == nil {
		return ErrReadOnly
	}
	if err == nil && decoder == nil {
		return unexpected(replyDone)
	}
	return err
}

func describe(exchange exchangeFunc, s Statement) (d Description, _ error) {
	err := exchange(request{Statement: s, Describe: true}, func(kind byte, payload []byte) (err error) {
		switch kind {
		case replySchema:
			d.Result, err = arrowbatch.DecodeSchema(payload)
		case replyWrite:
			d.Write = payload
		case replyParameters:
			d.Parameters, err = arrowbatch.DecodeSchema(payload)
		default:
			err = unexpected(kind)
		}
		return err
	})
	if err == nil && ((d.Result == nil && d.Write == nil) || (d.Parameters == nil && s.Parameters == nil)) {
		return d, unexpected(replyDone)
	}
	return d, err
}

// exchange sends a request, and passes all replies but the last to handle.
func (w *worker) exchange(r request, handle replyFunc) error {
	if err := json.NewEncoder(w.requests).Encode(r); err != nil {
		return w.lost()
	}
	for {
		kind, payload, err := w.receive()
		if err != nil {
			return err
		}
		switch kind {
		case replyDone:
			w.reusable.Store(true)
			return nil
		case replyError:
			var f failure
			if err := json.Unmarshal(payload, &f); err != nil {
				return unexpected(kind)
			}
			w.reusable.Store(true)
			return f.err(w.tooLarge)
		}
		if err := handle(kind, payload); err != nil {
			return err
		}
	}
}

func (w *worker) receive() (kind byte, payload []byte, _ error) {
	var header [9]byte
	if _, err := io.ReadFull(w.replies, header[:]); err != nil {
		return 0, nil, w.lost()
	}
	size := binary.LittleEndian.Uint64(header[1:])
	if size > maxReplyBytes {
		return 0, nil, tableservice.Errorf(tableservice.Invalid, "a row of the result has %d bytes, the limit is %d", size, maxReplyBytes)
	}
	payload = make([]byte, size, size+1) // Serve appends the kind
	if _, err := io.ReadFull(w.replies, payload); err != nil {
		return 0, nil, w.lost()
	}
	return header[0], payload, nil
}

// exitGrace is how long a worker may take to exit after its pipe has closed. Python closes its files before it prints why it exits.
const exitGrace = 5 * time.Second

// lost returns the error for a worker whose pipe has closed.
func (w *worker) lost() error {
	select {
	case <-w.exited:
	case <-time.After(exitGrace):
		w.kill()
	}
	return fmt.Errorf("the SQL worker ended (%v) %s", w.exit, w.stderr.String())
}

func unexpected(kind byte) error {
	return fmt.Errorf("the SQL worker sent an unexpected reply %q", kind)
}

// lastLine keeps the end of a process's output.
type lastLine struct{ text []byte }

func (l *lastLine) Write(p []byte) (int, error) {
	const kept = 1 << 10
	l.text = append(l.text, p...)
	l.text = l.text[max(len(l.text)-kept, 0):]
	return len(p), nil
}

func (l *lastLine) String() string {
	text := bytes.TrimSpace(l.text)
	return string(bytes.ToValidUTF8(text[bytes.LastIndexByte(text, '\n')+1:], nil))
}
