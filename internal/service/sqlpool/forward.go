package sqlpool

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// ForwardFunc gives a statement to [Pool.Serve] on another node, with the session of ctx, and passes each reply to receive. It returns
// [ErrOff] if no node has workers.
type ForwardFunc func(ctx context.Context, statement []byte, receive func(reply []byte) error) error

// forwarded is a request between nodes. Each reply is the payload of the worker's, and then its kind, so that Arrow data stays aligned.
type forwarded struct {
	Request      request `json:"request"`
	ReadsNoTable bool    `json:"reads_no_table,omitempty"`
}

// exchanger prefers the workers of this pool. If none can start, and no other node has any, the error is this pool's.
func (p *Pool) exchanger(ctx context.Context) exchangeFunc {
	return func(r request, handle replyFunc) error {
		if !p.IsAvailable() {
			if err := p.forward(ctx, r, handle); p.o.Off || !errors.Is(err, ErrOff) {
				return err
			}
			return p.exchangeHere(ctx, r, handle) // DuckDB may have been installed since
		}
		hasReplied := false
		err := p.exchangeHere(ctx, r, func(kind byte, payload []byte) error {
			hasReplied = true
			return handle(kind, payload)
		})
		if err == nil || hasReplied || p.IsAvailable() {
			return err
		}
		if elsewhere := p.forward(ctx, r, handle); !errors.Is(elsewhere, ErrOff) {
			return elsewhere
		}
		return err
	}
}

func (p *Pool) forward(ctx context.Context, r request, handle replyFunc) error {
	if p.o.Forward == nil {
		return ErrOff
	}
	statement, err := json.Marshal(forwarded{Request: r, ReadsNoTable: r.mayTakeExtraSlot()})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, p.o.Timeout, timeoutError(p.o.Timeout))
	defer cancel()
	err = p.o.Forward(ctx, statement, func(reply []byte) error {
		if r.OnBegin != nil { // the first reply is the first sign of a worker
			r.OnBegin()
			r.OnBegin = nil
		}
		if len(reply) == 0 {
			return unexpected(0)
		}
		payload, kind := reply[:len(reply)-1], reply[len(reply)-1]
		return deliver(ctx, kind, payload, handle)
	})
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return withErrTimeout(err)
}

// withErrTimeout restores [ErrTimeout] in the error of a node with a shorter limit, of which only the text arrives.
func withErrTimeout(err error) error {
	if err == nil || tableservice.KindOf(err) != tableservice.TimedOut {
		return err
	}
	if start, isTimeout := strings.CutSuffix(tableservice.Message(err), ErrTimeout.Error()); isTimeout {
		return fmt.Errorf("%s%w", start, ErrTimeout)
	}
	return err
}

// Serve runs a statement that another node's pool has forwarded, with the rights of the session in ctx, and never forwards it again.
// send may keep a reply.
func (p *Pool) Serve(ctx context.Context, statement []byte, send func(reply []byte) error) error {
	var f forwarded
	if err := json.Unmarshal(statement, &f); err != nil {
		return tableservice.Errorf(tableservice.Invalid, "bad forwarded statement: %v", err)
	}
	f.Request.ReadsNoTable = f.ReadsNoTable
	ctx, warnings := warning.Collect(ctx)
	sendWarnings := func() error {
		for _, text := range warnings.Take() {
			if err := send(append([]byte(text), replyWarning)); err != nil {
				return err
			}
		}
		return nil
	}
	err := p.exchangeHere(ctx, f.Request, func(kind byte, payload []byte) error {
		if err := sendWarnings(); err != nil {
			return err
		}
		return send(append(payload, kind))
	})
	if err != nil {
		return err
	}
	return sendWarnings()
}
