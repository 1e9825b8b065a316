package flightrpc

import (
	"fmt"
	"slices"
	"strconv"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// Reason says why a call has failed, where callers act on more than the status code. It travels in the status as a
// google.rpc.ErrorInfo.
type Reason struct {
	Code   string
	Offset int64 // of the record, for [ReasonOversized]
}

// The codes of reasons.
const (
	ReasonTooLarge     = "too_large"     // a batch, or the rows that its keys match; its halves may be accepted
	ReasonPartlyStored = "partly_stored" // the bucket had taken a part of the batch
	ReasonOversized    = "oversized"     // a topic's record is too large for a row; a read from the next offset succeeds
	ReasonViewStopped  = "view_stopped"  // a view is paused, or cannot finish a round
	ReasonConflict     = "conflict"      // rows that a write has read have changed, and it has stored nothing
	ReasonOutdated     = "outdated"      // a job that fills the table needs a person, or has not finished its first copy
	ReasonSealed       = "sealed"        // a rebuild has paused the bucket, which has stored neither this batch nor a later one of the call
	ReasonNoSQL        = "no_sql"        // the node has no SQL worker
)

const reasonDomain = "tidemark"

// reasonedError is an error with a reason. Its text is the text of the error.
type reasonedError struct {
	error
	reason Reason
}

func (e reasonedError) Unwrap() error { return e.error }

// WithReasons returns an error that wraps err, has its text, and adds reasons to it.
func WithReasons(err error, reasons ...Reason) error {
	for _, reason := range reasons {
		err = reasonedError{err, reason}
	}
	return err
}

// ReasonsOf returns the reasons of an error and of those that it wraps, whether they come from [WithReasons] or from a server.
func ReasonsOf(err error) (reasons []Reason) {
	switch e := err.(type) {
	case reasonedError:
		return append(ReasonsOf(e.error), e.reason)
	case interface{ GRPCStatus() *status.Status }:
		return reasonsOfStatus(e.GRPCStatus())
	case interface{ Unwrap() error }:
		return ReasonsOf(e.Unwrap())
	case interface{ Unwrap() []error }:
		for _, wrapped := range e.Unwrap() {
			reasons = append(reasons, ReasonsOf(wrapped)...)
		}
	}
	return reasons
}

// FindReason returns the reason of an error that has a code.
func FindReason(err error, code string) (_ Reason, found bool) {
	for _, reason := range ReasonsOf(err) {
		if reason.Code == code {
			return reason, true
		}
	}
	return Reason{}, false
}

// HasReason reports whether [FindReason] finds a code.
func HasReason(err error, code string) bool {
	_, found := FindReason(err, code)
	return found
}

// StatusError returns the gRPC error with a code, a message and reasons. It is nil for [codes.OK].
func StatusError(code codes.Code, message string, reasons []Reason) error {
	s := status.New(code, message)
	for i, reason := range reasons {
		if slices.Index(reasons, reason) < i {
			continue
		}
		info := &errdetails.ErrorInfo{Domain: reasonDomain, Reason: reason.Code}
		if reason.Code == ReasonOversized {
			info.Metadata = map[string]string{"offset": strconv.FormatInt(reason.Offset, 10)}
		}
		if detailed, err := s.WithDetails(info); err == nil {
			s = detailed
		}
	}
	return s.Err()
}

// ReasonTrailer repeats the reasons of a refusal for Arrow's C++ client, and so for pyarrow, which hides the details of such a status.
// That client appends this trailer's detail to its message. It is nil for other errors.
func ReasonTrailer(err error) metadata.MD {
	const arrowInvalid = "4" // the status that this client gives both codes anyway
	if code := status.Code(err); code != codes.InvalidArgument && code != codes.FailedPrecondition {
		return nil
	}
	detail := ""
	for _, reason := range ReasonsOf(err) {
		detail += fmt.Sprintf("[reason %s]", reason.Code)
	}
	if detail == "" {
		return nil
	}
	return metadata.Pairs("x-arrow-status", arrowInvalid, "x-arrow-status-detail-bin", detail)
}

func reasonsOfStatus(s *status.Status) (reasons []Reason) {
	for _, detail := range s.Details() {
		info, isInfo := detail.(*errdetails.ErrorInfo)
		if isInfo && info.Domain == reasonDomain {
			offset, _ := strconv.ParseInt(info.Metadata["offset"], 10, 64) // most reasons have none
			reasons = append(reasons, Reason{Code: info.Reason, Offset: offset})
		}
	}
	return reasons
}
