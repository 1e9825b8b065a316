package stream

import (
	"fmt"

	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
)

// ReadClosed returns a stream that is closed on every node for reading, without opening it: the catalog does not change, and nothing
// is written to a store. The result keeps the offsets that the stream had at the call, whoever opens it later, and needs no Close.
// The caller must not append to it, trim it or close it, and must not use it for a stream on which [Stream.Replace] removes records.
//
// The error matches [catalog.ErrStreamNotExist] or [catalog.ErrStreamNotClosed], or is the engine's.
func (e *Engine) ReadClosed(id catalog.StreamID) (*Stream, error) { return e.readOnly(id, false) }

// ReadCommitted is [Engine.ReadClosed] for a stream that may be open. It lacks the records that are only in a write-ahead log.
func (e *Engine) ReadCommitted(id catalog.StreamID) (*Stream, error) { return e.readOnly(id, true) }

func (e *Engine) readOnly(id catalog.StreamID, mayBeOpen bool) (*Stream, error) {
	if err := e.usable(); err != nil {
		return nil, err
	}
	row, exists := e.options.Catalog.View().Stream(id)
	switch {
	case !exists:
		return nil, fmt.Errorf("%w: %d", catalog.ErrStreamNotExist, id)
	case row.Opened && !mayBeOpen:
		return nil, fmt.Errorf("%w: %d", catalog.ErrStreamNotClosed, id)
	}
	s := newStream(e, row)
	s.endFetches() // or the engine's context would keep it
	s.fetches = e.ctx
	return s, nil
}
