package logtablet

import (
	"errors"
	"fmt"

	"github.com/tidemark-io/tidemark/internal/engine/stream"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
)

// Errors to match with [errors.Is]. A batch that is refused for its bytes has an error of package arrowbatch.
var (
	ErrClosed = errors.New("tablet is closed")
	// ErrFailed means that the tablet must be opened again. The outcome of appends in flight is unknown.
	ErrFailed = errors.New("tablet failed")
	// ErrInvalid is a well-formed batch or request that this tablet does not take.
	ErrInvalid            = errors.New("invalid request")
	ErrOutOfOrderSequence = errors.New("out of order sequence")
	ErrUnexpectedOffset   = errors.New("unexpected offset")
	// ErrWriterFenced means that the writer has a newer epoch.
	ErrWriterFenced     = errors.New("writer is fenced")
	ErrOffsetOutOfRange = errors.New("offset out of range")
	ErrInvalidTimestamp = errors.New("timestamp is in the future")
	// ErrUnknownProducer refuses a Kafka batch under [KafkaOptions.FromStart].
	ErrUnknownProducer = errors.New("the first batch of a producer does not have sequence 0")
	// ErrBeforeCeiling refuses a Kafka batch under [KafkaOptions.Monotonic].
	ErrBeforeCeiling = errors.New("batch is due before a record that is already scheduled")
	// ErrSealed refuses a new batch while Options.Sealed says so. A retry of a stored batch is still acknowledged.
	ErrSealed = errors.New("the bucket is sealed")
	// ErrMovedAndDropped fails a read of a [Moved] log whose other stream was deleted.
	ErrMovedAndDropped = errors.New("this partition of an old table was passed on to a later table, and has been dropped there")
	// ErrDataLoss means that stored data is corrupt.
	ErrDataLoss = errors.New("stored data is corrupt")
)

// OutOfRange returns an [ErrOffsetOutOfRange] that names the valid range.
func OutOfRange(offset, logStart, highWatermark int64) error {
	return fmt.Errorf("%w: %d, with log_start %d and high_watermark %d", ErrOffsetOutOfRange, offset, logStart, highWatermark)
}

// translate maps an error of the stream engine.
func translate(err error) error {
	if outside, ok := errors.AsType[*stream.OffsetRangeError](err); ok {
		return OutOfRange(outside.Want, outside.Low, outside.High)
	}
	switch {
	case errors.Is(err, stream.ErrWALFailed):
		return fmt.Errorf("%w: %w", ErrFailed, err)
	case errors.Is(err, stream.ErrClosed), errors.Is(err, catalog.ErrStreamNotExist):
		return ErrClosed
	case errors.Is(err, format.ErrCorrupt), errors.Is(err, stream.ErrNotContinuous):
		return fmt.Errorf("%w: %w", ErrDataLoss, err)
	}
	return err
}
