package tablet

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	bucket "github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/engine/stream"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/internal/engine/stream/wal"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/storecatalog"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
)

// Errors to match with [errors.Is].
var (
	// ErrClosed says that the tablet or its store was closed.
	ErrClosed = errors.New("closed")
	// ErrFenced says that another process has taken the store over. Appends in flight may or may not be stored. Close the [Store].
	ErrFenced = errors.New("fenced")
	// ErrFailed says that the tablet must be opened again with [Store.Tablet], as after a long outage of the store. Appends in flight
	// may or may not be stored.
	ErrFailed = errors.New("failed")
	// ErrNotFound says that there is no tablet of that name, or no store for [OpenReader].
	ErrNotFound = errors.New("not found")
	// ErrInUse says that the tablet is open already, in this process or another.
	ErrInUse = errors.New("in use")
	// ErrInvalid refuses an argument, such as rows that do not fit the schema or a time in the future. Nothing was changed.
	ErrInvalid = errors.New("invalid argument")
	// ErrOutOfOrderSequence refuses an append that is neither its writer's next one nor one of the last five.
	ErrOutOfOrderSequence = errors.New("out of order sequence")
	// ErrUnexpectedOffset refuses an append whose first row would not get the offset [AppendOptions.At].
	ErrUnexpectedOffset = errors.New("unexpected offset")
	// ErrOffsetOutOfRange refuses an offset that is trimmed, or beyond the end of the log.
	ErrOffsetOutOfRange = errors.New("offset out of range")
	// ErrCorrupt says that stored data is damaged.
	ErrCorrupt = errors.New("corrupt")
)

// kinds has the errors of other packages that each exported one stands for. The first match decides.
var kinds = []struct {
	exported error
	causes   []error
}{
	{ErrFenced, []error{stream.ErrFenced, storecatalog.ErrTakenOver}},
	{ErrFailed, []error{bucket.ErrFailed, stream.ErrWALFailed, stream.ErrEngineFailed}},
	{ErrClosed, []error{bucket.ErrClosed, stream.ErrClosed, meta.ErrClosed}},
	{ErrNotFound, []error{tablecatalog.ErrNotFound}},
	{ErrOutOfOrderSequence, []error{bucket.ErrOutOfOrderSequence}},
	{ErrUnexpectedOffset, []error{bucket.ErrUnexpectedOffset}},
	{ErrOffsetOutOfRange, []error{bucket.ErrOffsetOutOfRange}},
	{ErrCorrupt, []error{bucket.ErrDataLoss, format.ErrCorrupt, storecatalog.ErrCorrupt}},
	{ErrInvalid, []error{bucket.ErrInvalid, bucket.ErrInvalidTimestamp, tablecatalog.ErrInvalid, arrowcast.ErrMismatch, arrowbatch.ErrTooLarge}},
	{ErrInvalid, []error{streamhost.ErrWALStore}},
}

// kindError has the text of its cause, and also matches an exported error.
type kindError struct{ kind, cause error }

func (e kindError) Error() string   { return e.cause.Error() }
func (e kindError) Unwrap() []error { return []error{e.kind, e.cause} }

// classify makes an error match the exported one of its kind, if there is one.
func classify(err error) error {
	err = reword(err)
	if _, isGap := errors.AsType[*wal.WALGapError](err); isGap {
		return kindError{ErrCorrupt, err}
	}
	for _, kind := range kinds {
		for _, cause := range kind.causes {
			if errors.Is(err, cause) {
				return kindError{kind.exported, err}
			}
		}
	}
	return err
}

// rewordedError matches its cause, whose text is meant for the operator of a server.
type rewordedError struct {
	text  string
	cause error
}

func (e rewordedError) Error() string { return e.text }
func (e rewordedError) Unwrap() error { return e.cause }

// reword replaces the text of the metadata's refusals, which name the nodes of a cluster.
func reword(err error) error {
	if _, isLevel := errors.AsType[*meta.LevelError](err); isLevel {
		return rewordedError{"this change needs every process that has the store open to run this version of Tidemark", err}
	}
	if isOfFormerEpoch(err) {
		return rewordedError{"the write-ahead log was restarted during the call, which can be repeated", err}
	}
	return err
}

func isOfFormerEpoch(err error) bool {
	return errors.Is(err, meta.NodeEpochMismatch) || errors.Is(err, catalog.ErrNodeEpochMismatch)
}

func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrInvalid, fmt.Sprintf(format, args...))
}

// explain is classify for a call on an open store. Once the store has stopped, that is the reason for whatever fails.
func (s *Store) explain(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	err = classify(err)
	s.noticeTakeover(ctx, err)
	// The contexts below ownership end one after another, so a call can have been cancelled before life has ended.
	return cmp.Or(context.Cause(s.ownership), context.Cause(s.life), err)
}
