package sqlsession

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"regexp"
	"strings"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/sql/sqlrows"
)

// sqlError is an error with its SQLSTATE.
type sqlError struct {
	code    string
	message string
	routine string // of PostgreSQL, by which drivers recognize an error
	// hasOutcome is set if the message says which of the transaction's writes stay.
	hasOutcome bool
}

func (e *sqlError) Error() string { return e.message }

func errorf(code, format string, args ...any) error {
	return &sqlError{code: code, message: fmt.Sprintf(format, args...)}
}

var (
	errShutdown   = errorf("57P01", "terminating connection because the server is shutting down, or is rejoining its cluster")
	errCanceled   = errorf("57014", "canceling statement due to user request")
	errTimeout    = errorf("57014", "canceling statement due to statement timeout")
	errAborted    = errorf("25P02", "current transaction is aborted, commands ignored until end of transaction block")
	errObjectType = errorf("08P01", "Describe and Close take S for a statement or P for a portal")
	// Drivers prepare the statement again after this one.
	errResultChanged = &sqlError{code: "0A000", message: "cached plan must not change result type", routine: "RevalidateCachedQuery"}
)

// receiveError returns a sqlError for a message that is wrong, and a failure of the connection as it is.
func receiveError(err error) error {
	if _, ok := errors.AsType[*sqlError](err); ok {
		return err
	}
	if large, ok := errors.AsType[*pgproto3.ExceededMaxBodyLenErr](err); ok {
		return errorf("54000", "a message has %d bytes, the limit is %d", large.ActualBodyLen, large.MaxExpectedBodyLen)
	}
	if _, ok := errors.AsType[net.Error](err); ok || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return err
	}
	return errorf("08P01", "%.200v", err)
}

var codesOfKinds = map[tableservice.Kind]string{
	tableservice.Internal: "XX000", tableservice.Invalid: "42000", tableservice.NotFound: "42P01", tableservice.Exists: "42P07",
	tableservice.OutOfRange: "22003", tableservice.Precondition: "55000", tableservice.NotLeader: "57P03", tableservice.Aborted: "55000",
	tableservice.Exhausted: "53200", tableservice.Unavailable: "57P03", tableservice.DataLoss: "XX001", tableservice.Denied: "42501",
	tableservice.Unauthenticated: "28000", tableservice.Canceled: "57014", tableservice.TimedOut: "57014",
}

// codesOfDuckDB has the start of a message, a text in its first line, and the SQLSTATE. The first that matches counts.
var codesOfDuckDB = [][3]string{
	{"Parser Error", "", "42601"},
	{"Binder Error", "Referenced column", "42703"},
	{"Binder Error", "does not have a column", "42703"},
	{"Binder Error", "Referenced table", "42P01"},
	{"Binder Error", "Ambiguous", "42702"},
	{"Binder Error", "GROUP BY", "42803"},
	{"Binder Error", "function", "42883"},
	{"Binder Error", "Cannot compare", "42883"},
	{"Catalog Error", "Function with name", "42883"},
	{"Catalog Error", "", "42704"},
	{"Conversion Error", "out of range", "22003"},
	{"Conversion Error", "", "22P02"},
	{"Out of Range Error", "", "22003"},
	{"Invalid Input Error", "by zero", "22012"},
	{"Invalid Input Error", "is too long for", "22001"},
	{"Invalid Input Error", "", "22023"},
	{"Not implemented Error", "", "0A000"},
	{"Permission Error", "", "42501"},
}

// largeInteger matches DuckDB's error for digits in quotes that overflow their type.
var largeInteger = regexp.MustCompile(`convert string '\s*[+-]?\d+\s*' to U?INT`)

func toSQLError(err error) *sqlError {
	if e, ok := errors.AsType[*sqlError](err); ok {
		return e
	}
	if e, ok := errors.AsType[*pgtypes.Error](err); ok {
		return &sqlError{code: e.Code, message: e.Message}
	}
	if errors.Is(err, auth.ErrSessionEnded) {
		return &sqlError{code: "28000", message: err.Error()}
	}
	kind := tableservice.KindOf(err)
	e := &sqlError{code: cmp.Or(sqlrows.SQLState(err), codesOfKinds[kind]), message: tableservice.Message(err)}
	firstLine, _, _ := strings.Cut(e.message, "\n")
	for _, row := range codesOfDuckDB {
		if kind == tableservice.Invalid && strings.HasPrefix(firstLine, row[0]) && strings.Contains(firstLine, row[1]) {
			e.code = row[2]
			break
		}
	}
	if e.code == "22P02" && largeInteger.MatchString(firstLine) {
		e.code = "22003"
	}
	return e
}

// withOutcome adds a sentence that says what was changed before an error.
func withOutcome(e *sqlError, outcome string) *sqlError {
	return &sqlError{code: e.code, message: strings.TrimRight(e.message, ". \n") + ". " + outcome, routine: e.routine}
}

func (c *session) sendError(severity string, e *sqlError) {
	if c.tx.writes > 0 && !e.hasOutcome {
		e = withOutcome(e, c.tx.keptWrites())
		e.message = strings.Replace(e.message, ". No row was ", ". No row of this statement was ", 1)
		e.routine = "" // or a driver would send the batch again
	}
	c.server.o.Failed(e.code)
	c.wire.send(&pgproto3.ErrorResponse{
		Severity: severity, SeverityUnlocalized: severity, Code: e.code, Message: protocolText(e.message), Routine: e.routine,
	})
}

func (c *session) warn(code, message string) {
	if c.settings.values["client_min_messages"] != "error" {
		c.wire.send(&pgproto3.NoticeResponse{Severity: "WARNING", SeverityUnlocalized: "WARNING", Code: code, Message: message})
	}
}

func (c *session) notice(message string) {
	if level := c.settings.values["client_min_messages"]; level != "error" && level != "warning" {
		c.wire.send(&pgproto3.NoticeResponse{Severity: "NOTICE", SeverityUnlocalized: "NOTICE", Code: "00000", Message: protocolText(message)})
	}
}

// protocolText replaces what would end a string of the protocol, or make a driver fail to decode it.
func protocolText(text string) string {
	return strings.ToValidUTF8(strings.ReplaceAll(text, "\x00", "\uFFFD"), "\uFFFD")
}
