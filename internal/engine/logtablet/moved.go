package logtablet

import (
	"context"
	"errors"

	"github.com/tidemark-io/tidemark/internal/engine/stream"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
)

// Moved describes a sealed log whose stream now belongs to another bucket. Its own stream is empty, and begins where the log ends.
// Such a tablet reads its batches from the other stream and recognises their retries, but never changes that stream.
type Moved struct {
	Stream catalog.StreamID
	// Start returns the first offset of the log.
	Start func() int64
}

// movedRecords has the end and the life of the tablet's own stream.
type movedRecords struct {
	*stream.Stream
	engine *stream.Engine
	moved  *Moved
}

func (m movedRecords) Start() int64 { return m.moved.Start() }

func (m movedRecords) Fetch(ctx context.Context, r stream.FetchRequest) (stream.Fetched, error) {
	other, err := m.engine.ReadCommitted(m.moved.Stream)
	var fetched stream.Fetched
	if err == nil {
		fetched, err = other.Fetch(ctx, r)
	}
	if errors.Is(err, catalog.ErrStreamNotExist) {
		err = ErrMovedAndDropped
	}
	return fetched, err
}

// IsMoved reports whether the tablet has [Options.Moved].
func (t *Tablet) IsMoved() bool { return t.o.Moved != nil }
