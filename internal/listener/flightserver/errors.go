package flightserver

import (
	"errors"
	"fmt"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

func invalid(format string, args ...any) error {
	return status.Errorf(codes.InvalidArgument, format, args...)
}

// statusCodes is indexed by the kind of an error.
var statusCodes = []codes.Code{
	tableservice.Internal:        codes.Internal,
	tableservice.Invalid:         codes.InvalidArgument,
	tableservice.NotFound:        codes.NotFound,
	tableservice.Exists:          codes.AlreadyExists,
	tableservice.OutOfRange:      codes.OutOfRange,
	tableservice.Precondition:    codes.FailedPrecondition,
	tableservice.NotLeader:       codes.FailedPrecondition,
	tableservice.Aborted:         codes.Aborted,
	tableservice.Exhausted:       codes.ResourceExhausted,
	tableservice.Unavailable:     codes.Unavailable,
	tableservice.DataLoss:        codes.DataLoss,
	tableservice.Denied:          codes.PermissionDenied,
	tableservice.Unauthenticated: codes.Unauthenticated,
	tableservice.Canceled:        codes.Canceled,
	tableservice.TimedOut:        codes.DeadlineExceeded,
}

// toStatus returns the gRPC error for err. Its text is cut because clients limit the size of trailers.
func toStatus(err error) error {
	if moved, ok := errors.AsType[*tableservice.NotLeaderError](err); ok {
		return flightrpc.Redirect(moved.Bucket, moved.Leader)
	}
	if errors.Is(err, tableservice.ErrSchemaChanged) {
		return flightrpc.ErrSchemaChanged
	}
	s, ok := status.FromError(err)
	if !ok {
		s = status.New(statusCodes[tableservice.KindOf(err)], tableservice.Message(err))
	}
	reasons := flightrpc.ReasonsOf(err)
	if errors.Is(err, arrowbatch.ErrTooLarge) {
		reasons = append(reasons, flightrpc.Reason{Code: flightrpc.ReasonTooLarge})
	}
	return flightrpc.StatusError(s.Code(), fmt.Sprintf("%.1000s", s.Message()), reasons)
}

// fromStatus is the inverse of toStatus, for the errors of other nodes.
func fromStatus(err error) error {
	if bucket, leader, isRedirect := flightrpc.ParseRedirect(err); isRedirect {
		return &tableservice.NotLeaderError{Bucket: bucket, Leader: leader}
	}
	s, ok := status.FromError(err)
	switch {
	case err == nil || !ok:
		return err
	case errors.Is(err, flightrpc.ErrSchemaChanged):
		return tableservice.ErrSchemaChanged
	case s.Code() == codes.FailedPrecondition && flightrpc.Retriable(err):
		return &tableservice.Error{Kind: tableservice.NotLeader, Message: s.Message()}
	}
	kind := tableservice.Kind(max(slices.Index(statusCodes, s.Code()), 0))
	return flightrpc.WithReasons(&tableservice.Error{Kind: kind, Message: s.Message()}, flightrpc.ReasonsOf(err)...)
}
