package sqlsession

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/sqlpool"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/sql/sqlrows"
)

// Error is an error with its SQLSTATE.
type Error struct {
	Code    string
	Message string
	// Routine is PostgreSQL's function that raises it, by which drivers recognize some errors.
	Routine string
	// hasOutcome is set if the message says which of the transaction's writes stay.
	hasOutcome bool
	cause      error // may be nil
}

func (e *Error) Error() string { return e.Message }

// Unwrap returns the error that a cancellation has caused, or nil.
func (e *Error) Unwrap() error { return e.cause }

// Errorf returns an [*Error].
func Errorf(code, format string, args ...any) error {
	return &Error{Code: code, Message: fmt.Sprintf(format, args...)}
}

var (
	errCanceled = Errorf("57014", "canceling statement due to user request")
	errTimeout  = Errorf("57014", "canceling statement due to statement timeout")
	errAborted  = Errorf("25P02", "current transaction is aborted, commands ignored until end of transaction block")
	// Drivers prepare the statement again after this one.
	errResultChanged = &Error{Code: "0A000", Message: "cached plan must not change result type", Routine: "RevalidateCachedQuery"}
)

var codesOfKinds = map[tableservice.Kind]string{
	tableservice.Internal: "XX000", tableservice.Invalid: "42000", tableservice.NotFound: "42P01", tableservice.Exists: "42P07",
	tableservice.OutOfRange: "22003", tableservice.Precondition: "55000", tableservice.NotLeader: "57P03", tableservice.Aborted: "55000",
	tableservice.Exhausted: "53200", tableservice.Unavailable: "57P03", tableservice.DataLoss: "XX001", tableservice.Denied: "42501",
	tableservice.Unauthenticated: "28000", tableservice.Canceled: "57014", tableservice.TimedOut: "57014",
}

// ErrorOf finds the SQLSTATE of any error.
func ErrorOf(err error) *Error {
	if e, ok := errors.AsType[*Error](err); ok {
		return e
	}
	if e, ok := errors.AsType[*pgtypes.Error](err); ok {
		return &Error{Code: e.Code, Message: e.Message}
	}
	if errors.Is(err, auth.ErrSessionEnded) {
		return &Error{Code: "28000", Message: err.Error()}
	}
	code := cmp.Or(sqlpool.SQLState(err), sqlrows.SQLState(err), codesOfKinds[tableservice.KindOf(err)])
	return &Error{Code: code, Message: tableservice.Message(err)}
}

// withOutcome adds a sentence that says what was changed before an error.
func withOutcome(e *Error, outcome string) *Error {
	return &Error{Code: e.Code, Message: strings.TrimRight(e.Message, ". \n") + ". " + outcome, Routine: e.Routine}
}

// withCause gives the error of a call the code and the words of the cancellation or timeout that has ended it, if any has. The
// rest of its message stays, since that says what was stored.
func withCause(err, cause error) error {
	ended, isEnded := errors.AsType[*Error](cause)
	if !isEnded {
		return err
	}
	message := ErrorOf(err).Message
	switch {
	case strings.Contains(message, ended.Message):
	case strings.Contains(message, context.Canceled.Error()):
		message = strings.Replace(message, context.Canceled.Error(), ended.Message, 1)
	default:
		message = ended.Message + ": " + message
	}
	return &Error{Code: ended.Code, Message: message, cause: err}
}

// WithKeptWrites adds to an error which earlier writes of the transaction stay, if there are any.
func (c *Session) WithKeptWrites(e *Error) *Error {
	if c.tx.writes == 0 || e.hasOutcome {
		return e
	}
	e = withOutcome(e, c.tx.keptWrites())
	e.Message = strings.Replace(e.Message, ". No row was ", ". No row of this statement was ", 1)
	e.Routine = "" // or a driver would send the batch again
	return e
}

func (c *Session) warn(code, message string) {
	if c.settings.values["client_min_messages"] != "error" {
		c.client.Notice("WARNING", code, message)
	}
}

func (c *Session) notice(message string) {
	if level := c.settings.values["client_min_messages"]; level != "error" && level != "warning" {
		c.client.Notice("NOTICE", "00000", message)
	}
}
