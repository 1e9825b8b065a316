package flightserver

import (
	"context"
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/security/auth"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/table/tablet"
	"github.com/tidemark-io/tidemark/internal/table/tablethost"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/stream"
)

var errShutdown = status.Error(codes.Unavailable, "the server is shutting down")

func invalid(format string, args ...any) error {
	return status.Errorf(codes.InvalidArgument, format, args...)
}

// statusCodes maps errors to codes. The first match wins.
var statusCodes = []struct {
	code   codes.Code
	errors []error
}{
	{codes.DataLoss, []error{tablet.ErrDataLoss}},
	{codes.Unavailable, []error{
		tablet.ErrClosed, tablet.ErrFailed, tablethost.ErrNotLeader, tablethost.ErrUnavailable,
		meta.ErrUnavailable, meta.ErrClosed, meta.NodeEpochMismatch, objstore.ErrTransient, objstore.ErrThrottled,
	}},
	{codes.NotFound, []error{tablecatalog.ErrNotFound, meta.TableNotExist, meta.PartitionNotExist}},
	{codes.AlreadyExists, []error{tablecatalog.ErrExists}},
	{codes.OutOfRange, []error{tablet.ErrOffsetOutOfRange}},
	{codes.FailedPrecondition, []error{tablet.ErrOutOfOrderSequence, tablet.ErrWriterFenced, meta.SchemaLimit, meta.LevelTooLow}},
	{codes.Aborted, []error{meta.SchemaConflict, meta.BucketConflict, meta.ConfigConflict}},
	{codes.ResourceExhausted, []error{stream.ErrOverCapacity, meta.ErrNoSpace}},
	{codes.InvalidArgument, []error{
		arrowbatch.ErrCorrupt, arrowbatch.ErrTooLarge, arrowbatch.ErrSchema, arrowcast.ErrMismatch, tablecatalog.ErrInvalid,
		tablet.ErrInvalid, tablet.ErrInvalidTimestamp, meta.InvalidArgument, meta.SchemaIncompatible,
	}},
	{codes.Canceled, []error{context.Canceled}},
	{codes.DeadlineExceeded, []error{context.DeadlineExceeded}},
}

func codeOf(err error) codes.Code {
	if _, denied := errors.AsType[*auth.DeniedError](err); denied {
		return codes.PermissionDenied
	}
	for _, row := range statusCodes {
		for _, match := range row.errors {
			if errors.Is(err, match) {
				return row.code
			}
		}
	}
	return codes.Internal
}

// toStatus returns the gRPC error for err. Its text is cut because clients limit the size of trailers.
func toStatus(err error) error {
	s, ok := status.FromError(err)
	if rejection, rejected := errors.AsType[*meta.Rejection](err); rejected && rejection.Detail != "" {
		s = status.New(codeOf(err), rejection.Detail)
	} else if !ok {
		s = status.New(codeOf(err), err.Error())
	}
	return status.Errorf(s.Code(), "%.1000s", s.Message())
}
