package logtablet

import (
	"context"
	"math"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/stream"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
)

// Records is the part of [stream.Stream] that reads need.
type Records interface {
	Start() int64
	Confirm() int64
	Next() int64
	Err() error
	Watch(wake func()) (unwatch func())
	Fetch(context.Context, stream.FetchRequest) (stream.Fetched, error)
}

// Follow returns a log that another process writes. Only its offsets, [Tablet.Read] without a projection, [Tablet.WaitPast] and
// [Tablet.OffsetForTimestamp] may be used. The last refuses no time, since the writer's clock is not known.
func Follow(id catalog.StreamID, records Records) *Tablet {
	return &Tablet{o: Options{Stream: id, Now: time.Now, Counters: &Counters{}}, records: records, maxTimestamp: math.MaxInt64}
}
