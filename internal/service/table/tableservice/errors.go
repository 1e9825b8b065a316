package tableservice

import (
	"context"
	"errors"
	"fmt"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/engine/stream"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Kind is the class of an error. Each protocol maps it to its own codes.
type Kind uint8

// The kinds of errors.
const (
	Internal Kind = iota
	Invalid
	NotFound
	Exists
	OutOfRange
	Precondition // such as a sequence number out of order
	NotLeader
	Aborted // by a concurrent change
	Exhausted
	Unavailable // the call may be repeated
	DataLoss
	Denied
	Unauthenticated
	Canceled
	TimedOut
)

// Error is an error with a kind.
type Error struct {
	Kind    Kind
	Message string
}

func (e *Error) Error() string { return e.Message }

// Errorf returns an [*Error].
func Errorf(kind Kind, format string, args ...any) error {
	return &Error{kind, fmt.Sprintf(format, args...)}
}

func invalid(format string, args ...any) error { return Errorf(Invalid, format, args...) }

// Errors to match with [errors.Is].
var (
	ErrShutdown = Errorf(Unavailable, "the server is shutting down")
	// ErrSchemaChanged ends a call whose announced schema is out of date.
	ErrSchemaChanged = Errorf(Precondition, "the table has a new schema, start the call again")
)

// NotLeaderError says that another node leads a bucket.
type NotLeaderError struct {
	Bucket protocol.Bucket
	Leader protocol.Node
}

func (e *NotLeaderError) Error() string {
	return fmt.Sprintf("bucket %s has moved to node %d", e.Bucket, e.Leader.ID)
}

// kinds classifies the errors of other packages. The first match wins.
var kinds = []struct {
	kind   Kind
	errors []error
}{
	{DataLoss, []error{logtablet.ErrDataLoss}},
	{Unavailable, []error{
		logtablet.ErrClosed, logtablet.ErrFailed, tablethost.ErrNotLeader, tablethost.ErrUnavailable, streamhost.ErrWithdrawn,
		meta.ErrUnavailable, meta.ErrClosed, meta.NodeEpochMismatch, objstore.ErrTransient, objstore.ErrThrottled,
	}},
	{NotFound, []error{tablecatalog.ErrNotFound, meta.TableNotExist, meta.PartitionNotExist}},
	{Exists, []error{tablecatalog.ErrExists}},
	{OutOfRange, []error{logtablet.ErrOffsetOutOfRange}},
	{Precondition, []error{logtablet.ErrOutOfOrderSequence, logtablet.ErrWriterFenced, logtablet.ErrMovedAndDropped, meta.SchemaLimit, meta.LevelTooLow}},
	{Aborted, []error{meta.SchemaConflict, meta.BucketConflict, meta.ConfigConflict, arrowcast.ErrDropped}},
	{Exhausted, []error{stream.ErrOverCapacity, meta.ErrNoSpace}},
	{Invalid, []error{
		arrowbatch.ErrCorrupt, arrowbatch.ErrTooLarge, arrowbatch.ErrSchema, arrowcast.ErrMismatch, tablecatalog.ErrInvalid,
		logtablet.ErrInvalid, logtablet.ErrInvalidTimestamp, meta.InvalidArgument, meta.SchemaIncompatible, filter.ErrInvalid,
	}},
	{Canceled, []error{context.Canceled}},
	{TimedOut, []error{context.DeadlineExceeded}},
}

// KindOf classifies an error of the service.
func KindOf(err error) Kind {
	if own, ok := errors.AsType[*Error](err); ok {
		return own.Kind
	}
	if _, moved := errors.AsType[*NotLeaderError](err); moved {
		return NotLeader
	}
	if _, denied := errors.AsType[*auth.DeniedError](err); denied {
		return Denied
	}
	for _, row := range kinds {
		for _, match := range row.errors {
			if errors.Is(err, match) {
				return row.kind
			}
		}
	}
	return Internal
}

// Message returns the text of an error for a client.
func Message(err error) string {
	if rejection, ok := errors.AsType[*meta.Rejection](err); ok && rejection.Detail != "" {
		return rejection.Detail
	}
	return err.Error()
}

// retriable reports whether a call may succeed at the bucket's current leader.
func retriable(err error) bool {
	kind := KindOf(err)
	return kind == Unavailable || kind == NotLeader
}

// Oversized returns the error of a topic's read that has reached a record which is too large for a row. All records before it
// have been sent, and a read from the next offset succeeds.
func Oversized(offset int64, size, limit int) error {
	err := fmt.Errorf("the record at offset %d has %d bytes once decompressed, and the limit is %d", offset, size, limit)
	return flightrpc.WithReasons(err, flightrpc.Reason{Code: flightrpc.ReasonOversized, Offset: offset})
}

// OversizedAt returns the offset in an error of [Oversized], also in that of another node.
func OversizedAt(err error) (offset int64, is bool) {
	reason, is := flightrpc.FindReason(err, flightrpc.ReasonOversized)
	return reason.Offset, is
}

func partlyStored(cause error) error {
	err := fmt.Errorf("%w; the rows before it in its batch may be stored", cause)
	return flightrpc.WithReasons(err, flightrpc.Reason{Code: flightrpc.ReasonPartlyStored})
}

// IsPartlyStored reports whether a bucket has refused a batch after it had taken a part, because the changes were too large for one.
func IsPartlyStored(err error) bool { return flightrpc.HasReason(err, flightrpc.ReasonPartlyStored) }
