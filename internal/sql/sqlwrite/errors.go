package sqlwrite

import (
	"cmp"
	"errors"
	"strings"

	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/service/sqlpool"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/sql/sqlrows"
)

// codedError has a SQLSTATE for PostgreSQL's clients, beside the kind that the other listeners report.
type codedError struct {
	code string
	err  error
}

func (e codedError) Error() string { return e.err.Error() }

func (e codedError) Unwrap() []error {
	return []error{e.err, &pgtypes.Error{Code: e.code, Message: e.Error()}}
}

func invalid(format string, args ...any) error {
	return tableservice.Errorf(tableservice.Invalid, format, args...)
}

func invalidAs(code, format string, args ...any) error {
	return codedError{code: code, err: invalid(format, args...)}
}

func unsupported(format string, args ...any) error { return invalidAs("0A000", format, args...) }

// located adds a place, such as a line, to an error about the input.
func located(err error, place string, number int64) error {
	if coded, ok := errors.AsType[*pgtypes.Error](err); ok {
		return invalidAs(coded.Code, "%s %d: %v", place, number, err)
	}
	return err
}

// failure adds to an error what was stored. It cuts the error's text, so that the protocols' limits leave the outcome whole.
func failure(cause error, outcome string, mayHaveStored bool) error {
	if isConflict(cause) && !mayHaveStored { // the statement is run again
		return cause
	}
	kind := tableservice.KindOf(cause)
	if mayHaveStored && (kind == tableservice.Unavailable || kind == tableservice.NotLeader) { // which clients would repeat
		kind = tableservice.Aborted
	}
	message := strings.ReplaceAll(tableservice.Message(cause), flightrpc.UnknownOutcome, "")
	err := tableservice.Errorf(kind, "%.700s. %s", strings.TrimRight(message, ". \n"), outcome)
	if coded, ok := errors.AsType[*pgtypes.Error](cause); ok {
		err = codedError{code: coded.Code, err: err}
	} else if code := cmp.Or(sqlpool.SQLState(cause), sqlrows.SQLState(cause)); code != "" {
		err = codedError{code: code, err: err}
	}
	if mayHaveStored {
		return partialError{err: err}
	}
	return err
}

type partialError struct{ err error }

func (e partialError) Error() string { return e.err.Error() }

func (e partialError) Unwrap() error { return e.err }

// MayHaveChanged reports whether a statement that has failed may have made a part of its change, or all of it.
func MayHaveChanged(err error) bool {
	_, isPartial := errors.AsType[partialError](err)
	return isPartial
}
