package console

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/arrow/uuidtypes"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/sql/sqlserver"
	"github.com/tidemark-io/tidemark/internal/sql/sqlwrite"
)

const (
	resultRows  = 10_000
	resultBytes = 8 << 20
	// cellOverhead counts against resultBytes for each cell, so that a wide result of nulls is bounded too.
	cellOverhead = 16
)

// result is the beginning of a statement's result, as text.
type result struct {
	Columns []arrowtext.Column `json:"columns"`
	Rows    [][]*string        `json:"rows"`
	// More is set if rows were left out, and Shortened if a value was.
	More      bool `json:"more"`
	Shortened bool `json:"shortened"`
	// Command is set if the statement has written. The one cell is then the number of rows.
	Command  string   `json:"command,omitempty"`
	Warnings []string `json:"warnings,omitempty"`

	schema *arrow.Schema
	bytes  int
}

var errResultFull = errors.New("the result has more rows than the console shows")

func (res *result) Begin(schema *arrow.Schema) error {
	res.Command = sqlserver.CommandOf(schema)
	res.schema = uuidtypes.Schema(schema)
	res.Columns = uuidtypes.Columns(schema)
	return nil
}

func (res *result) Send(rows arrow.RecordBatch) error {
	rows = arrowtext.WithIntervalText(uuidtypes.Rows(res.schema, rows))
	for i := range int(rows.NumRows()) {
		if len(res.Rows) == resultRows || res.bytes >= resultBytes {
			res.More = true
			return errResultFull
		}
		cells := make([]*string, rows.NumCols())
		for c, values := range rows.Columns() {
			text, shortened := cellText(values, i)
			cells[c] = text
			res.Shortened = res.Shortened || shortened
			res.bytes += cellOverhead
			if text != nil {
				res.bytes += len(*text)
			}
		}
		res.Rows = append(res.Rows, cells)
	}
	return nil
}

func (r *request) decodeStatement() (string, error) {
	var body struct {
		Statement string `json:"statement"`
	}
	if err := r.decode(&body); err != nil {
		return "", err
	}
	if strings.TrimSpace(body.Statement) == "" {
		return "", invalid("the statement is empty")
	}
	return body.Statement, nil
}

// runStatement runs the statement in the body with the caller's rights, until it is done or the caller hangs up.
func (r *request) runStatement(ctx context.Context, access sqlserver.Access, out sqlserver.Output) error {
	statement, err := r.decodeStatement()
	if err != nil {
		return err
	}
	// Nothing is written for as long as the statement takes to yield a row.
	_ = http.NewResponseController(r.w).SetWriteDeadline(time.Time{}) // a recorder has none
	err = r.node.SQL.Answer(ctx, sqlserver.Query{Text: statement}, access, out)
	switch {
	case err == nil:
		return nil
	case errors.Is(context.Cause(ctx), errCancelled) && r.hasChangedNothing(statement, err):
		return errCancelledInTime
	}
	return explained(err, tableservice.Message(err))
}

// hasChangedNothing takes the error of a statement. Before a write has its first rows, that is the error of a query.
func (r *request) hasChangedNothing(statement string, failure error) bool {
	if sqlwrite.MayHaveChanged(failure) || errors.Is(failure, errResultFull) { // RETURNING fills the result after the commit
		return false
	}
	effect, err := r.node.SQL.Writes().EffectOf(r.ctx, statement)
	return err == nil && effect.Writes && effect.Cancellable
}

func (r *request) statementKey() statementKey { return statementKey{r.caller(), r.query.Get("id")} }

func (r *request) querySQL() (any, error) {
	ctx, warnings := warning.Collect(r.ctx)
	if key := r.statementKey(); key.id != "" {
		named, end, err := r.console.statements.begin(ctx, key)
		if err != nil {
			return nil, err
		}
		defer end()
		ctx = named
	}
	res := &result{Columns: []arrowtext.Column{}, Rows: [][]*string{}}
	if err := r.runStatement(ctx, sqlserver.ReadOrWrite, res); err != nil && !res.More {
		return nil, err
	}
	res.Warnings = warnings.Take()
	return res, nil
}

// cancelSQL does not wait for the statement, whose own answer says what it has changed.
func (r *request) cancelSQL() (any, error) {
	if err := r.decode(&struct{}{}); err != nil {
		return nil, err
	}
	return object{"found": r.console.statements.cancel(r.statementKey())}, nil
}

// checkSQL tells what a statement would do, so that the page can ask first.
func (r *request) checkSQL() (any, error) {
	statement, err := r.decodeStatement()
	if err != nil {
		return nil, err
	}
	effect, err := r.node.SQL.Writes().EffectOf(r.ctx, statement)
	if err != nil {
		return nil, err
	}
	removals := []object{}
	cascaded := []string{}
	var relations []string
	for _, removal := range effect.Removals {
		removals = append(removals, object{"command": removal.Command, "name": removal.Name})
		relations = append(relations, removal.Relations...)
		cascaded = append(cascaded, removal.Cascaded...)
	}
	slices.Sort(cascaded)
	cascaded = slices.Compact(cascaded)
	dependents, err := r.dependentsOf(append(relations, cascaded...))
	dependents = slices.DeleteFunc(dependents, func(d dependent) bool { return d.Kind == "view" && slices.Contains(cascaded, d.Name) })
	return object{"writes": effect.Writes, "cancellable": effect.Cancellable, "removals": removals, "cascaded": cascaded, "dependents": dependents}, err
}

// downloadSQL runs a statement a second time, so it does not write.
func (r *request) downloadSQL() (any, error) {
	d, err := r.newDownload("result")
	if err != nil {
		return nil, err
	}
	return nil, d.finish(r.runStatement(r.ctx, sqlserver.ReadOnly, d))
}
