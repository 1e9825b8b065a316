package sqlpool

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/units"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/service/sqlpool/sqlenv"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// ErrReadOnly refuses a statement that writes, before it has stored anything.
var ErrReadOnly = tableservice.Errorf(tableservice.Precondition, flightrpc.ReadOnlyMessage)

// ErrOff says that workers are off on this node, and that no other node can run the statement.
var ErrOff = errors.New("SQL workers are off")

// ErrTimeout is in the error of a statement that has run for longer than the server allows.
var ErrTimeout = tableservice.Errorf(tableservice.TimedOut, "the server's sql-timeout")

// StartError says that the interpreter cannot run a worker, and what to install.
type StartError struct {
	// Python is the interpreter that was tried.
	Python string
	Reason string

	isChosen bool // by a setting, so that installing another does not help
}

func (e *StartError) Error() string {
	advice := "Run `tidemark sql install` there, as the server's user"
	if e.isChosen {
		advice = fmt.Sprintf("Run `%s -m pip install --upgrade duckdb pyarrow fsspec`, or run `tidemark sql install` and leave out --sql-python", e.Python)
	}
	return fmt.Sprintf("SQL workers need Python 3.%d or later with DuckDB on the server, but %s %.300s. %s",
		sqlenv.OldestMinorVersion, e.Python, e.Reason, advice)
}

func timeoutError(limit time.Duration) error {
	return fmt.Errorf("the statement did not finish in %s, %w", units.FormatDuration(limit), ErrTimeout)
}

// failure is a worker's report of an error. Kind is the name of an exception of the Python package, or MemoryError.
type failure struct {
	Kind    string `json:"kind"`
	Message string `json:"message"`
	// SQLState is PostgreSQL's code, if the worker knows a more exact one than that of the kind.
	SQLState string `json:"sqlstate"`
}

var failureKinds = map[string]tableservice.Kind{
	"InvalidError":           tableservice.Invalid,
	"NotFoundError":          tableservice.NotFound,
	"OutOfRangeError":        tableservice.OutOfRange,
	"AbortedError":           tableservice.Aborted,
	"ResourceExhaustedError": tableservice.Exhausted,
	"DataLossError":          tableservice.DataLoss,
	"AuthenticationError":    tableservice.Unauthenticated,
	"PermissionDeniedError":  tableservice.Denied,
	"UnavailableError":       tableservice.Unavailable,
}

func (f failure) err(tooLarge error) error {
	if f.Kind == "OutdatedError" {
		return tableservice.Outdated(fmt.Sprintf("%.4000s", f.Message))
	}
	if f.Kind == "MemoryError" {
		return tooLarge
	}
	err := tableservice.Errorf(failureKinds[f.Kind], "%.4000s", f.Message)
	if !sqlStateForm.MatchString(f.SQLState) {
		return err
	}
	return flightrpc.WithReasons(err, flightrpc.Reason{Code: sqlStateReason + f.SQLState})
}

// sqlStateReason begins the reason that has an error's SQLSTATE. As a reason, that also reaches a node that has forwarded the statement.
const sqlStateReason = "sqlstate_"

var sqlStateForm = regexp.MustCompile(`^[0-9A-Z]{5}$`)

// SQLState returns PostgreSQL's code for the error of a worker on any node. It is "" if the worker gave none, and for other errors.
func SQLState(err error) string {
	for _, reason := range flightrpc.ReasonsOf(err) {
		if code, found := strings.CutPrefix(reason.Code, sqlStateReason); found {
			return code
		}
	}
	return ""
}

var outcomes = map[tableservice.Kind]string{tableservice.Canceled: "canceled", tableservice.TimedOut: "timeout", tableservice.Exhausted: "memory"}

func outcomeOf(err error) string {
	if err == nil {
		return "ok"
	}
	return cmp.Or(outcomes[tableservice.KindOf(err)], "error")
}
