package stream

import (
	"context"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/engine/stream/wal"
)

func (e Events) compacted(c CompactedEvent) {
	if e.Compacted != nil {
		e.Compacted(c)
	}
}

func (e Events) compactionFailed(err error) {
	if e.CompactionFailed != nil {
		e.CompactionFailed(wal.FailedEvent{Err: err})
	}
}

func (e Events) cleaned(c CleanedEvent) {
	if e.Cleaned != nil {
		e.Cleaned(c)
	}
}

// maintained reports the outcome of a step, unless its caller has ended it, and returns it.
func (e Events) maintained(ctx context.Context, step string, s catalog.StreamID, err error) error {
	if e.Maintained != nil && ctx.Err() == nil {
		e.Maintained(MaintainedEvent{Step: step, Stream: s, Err: err})
	}
	return err
}

// MaintainedEvent is the outcome of a step of compaction or of the cleaner. A step that has failed is tried again.
type MaintainedEvent struct {
	// Step is "set" or "clean", or for one stream "minor", "purge" or "major". "set" also fails while damaged objects are left out.
	Step string
	// Stream is -1 unless the step is for one stream.
	Stream catalog.StreamID
	// Err is nil for a success.
	Err error
}

// CompactedEvent describes a commit that replaced objects by others.
type CompactedEvent struct {
	// Kind says which job it was: "set", "split", "minor", "major", "purge", "cleanup" or "replace".
	Kind string
	// Stream is the stream, or -1 in a compaction of stream-set objects.
	Stream catalog.StreamID
	// Sources and Outputs count objects, BytesRead and BytesWritten what was transferred.
	Sources, Outputs        int
	BytesRead, BytesWritten int64
	// Excluded is how many objects were left for the next round, to keep the limits of one (CP-4).
	Excluded int
	Took     time.Duration
}

// CleanedEvent describes a round of the cleaner.
type CleanedEvent struct {
	// Expired is how many reserved ids were released.
	Expired int
	// Deleted is how many objects were deleted, and Failed how many could not be deleted and will be retried.
	Deleted, Failed int
	// Err is why the first of them failed; nil if none did.
	Err  error
	Took time.Duration
}
