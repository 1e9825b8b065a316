package sqlsession

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
	"github.com/tidemark-io/tidemark/internal/format/sqllex"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// activityRow is a row of pg_stat_activity, by the names of its columns.
type activityRow struct {
	ID          uint32     `json:"pid"`
	User        string     `json:"usename"`
	Application string     `json:"application_name"`
	Host        string     `json:"client_addr"`
	Connected   time.Time  `json:"backend_start"`
	QueryBegan  *time.Time `json:"query_start"`
	Changed     time.Time  `json:"state_change"`
	State       string     `json:"state"`
	Query       string     `json:"query"`
}

// activity is what other sessions can see of a session. It is safe for concurrent use.
type activity struct {
	mu         sync.Mutex
	row        activityRow
	queryBegan time.Time
}

// shownQuery returns as much of a statement as pg_stat_activity shows.
func shownQuery(text string) string {
	const maxBytes = 1023
	return strings.Clone(strings.ToValidUTF8(text[:min(len(text), maxBytes)], ""))
}

func (a *activity) run(query string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.queryBegan = time.Now()
	a.row.Changed = a.queryBegan
	a.row.State = "active"
	a.row.Query = query
}

var idleStates = map[Status]string{Idle: "idle", InBlock: "idle in transaction", InFailedBlock: "idle in transaction (aborted)"}

func (a *activity) idle(status Status, application string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.row.Changed = time.Now()
	a.row.State = idleStates[status]
	a.row.Application = application
}

func (a *activity) snapshot() activityRow {
	a.mu.Lock()
	defer a.mu.Unlock()
	row := a.row
	if !a.queryBegan.IsZero() {
		row.QueryBegan = new(a.queryBegan)
	}
	return row
}

// hasLoginOf reports whether two sessions are of the same user, or of the same token.
func (c *Session) hasLoginOf(other *Session) bool {
	return c.identity != nil && other.identity != nil && c.identity.Actor() == other.identity.Actor()
}

// visibleActivity lists the sessions that this one may cancel. Statements can have secrets, so Describe is not enough to see them.
func (c *Session) visibleActivity() []activityRow {
	sessions := c.sessions
	sessions.mu.Lock()
	all := slices.Collect(maps.Values(sessions.byID))
	sessions.mu.Unlock()
	seesAll := c.identity.Allowed(auth.Alter, auth.Cluster())
	var rows []activityRow
	for _, other := range all {
		if seesAll || c.hasLoginOf(other) {
			row := other.activity.snapshot()
			row.ID = other.id
			rows = append(rows, row)
		}
	}
	slices.SortFunc(rows, func(a, b activityRow) int { return cmp.Compare(a.ID, b.ID) })
	return rows
}

const cancelFunction = "pg_cancel_backend"

// cancellation is a query whose only column is a call of pg_cancel_backend.
type cancellation struct {
	argument tokens
	// rest has the clauses from FROM on.
	rest   tokens
	result *arrow.Schema
}

// parseCancellation returns nil, and no error, for a query that does not call pg_cancel_backend.
func parseCancellation(t tokens) (_ *cancellation, err error) {
	isCalled := false
	for i := range t {
		isCalled = isCalled || t[i:].Begins(cancelFunction, "(")
	}
	if !isCalled {
		return nil, nil
	}
	misplaced := Errorf("0A000", "%s must be the only column of a query: SELECT %[1]s(pid) FROM pg_stat_activity WHERE ...", cancelFunction)
	if !t.Take("select", cancelFunction) && !t.Take("select", "pg_catalog", ".", cancelFunction) {
		return nil, misplaced
	}
	var parsed cancellation
	if !t.Begins("(") {
		return nil, misplaced
	}
	if parsed.argument, err = parenthesized(&t); err != nil {
		return nil, err
	}
	name := cancelFunction
	if t.Take("as") {
		name = t.Next().Value()
	}
	if len(t) > 0 && !t.Begins("from") {
		return nil, misplaced
	}
	parsed.rest = t
	parsed.result = arrow.NewSchema([]arrow.Field{{Name: name, Type: arrow.FixedWidthTypes.Boolean, Nullable: true}}, nil)
	return &parsed, nil
}

// query returns a query that gives the ids of the sessions.
func (q *cancellation) query() tokens {
	return slices.Concat(keyword("SELECT"), tokens{{Text: "(", Gap: " "}}, q.argument, tokens{{Text: ")"}, {Text: "::"}}, keyword("INTEGER"), q.rest)
}

// describeCancellation is [Session.describeQuery] for such a query.
func (c *Session) describeCancellation(ctx context.Context, q *cancellation, st *statement) (_ *arrow.Schema, err error) {
	if len(q.argument) == 1 && q.argument[0].Kind == sqllex.Parameter {
		n := q.argument[0].Number()
		st.parameters[n] = cmp.Or(st.parameters[n], pgtype.Int4OID)
	}
	if st.hasUntypedParameters() {
		_, err = c.describeQuery(ctx, st.inner(q.query()))
	}
	return q.result, err
}

// sessionIDs needs no worker for a constant, since all may be busy with the statements that are to end. A null is nil.
func (c *Session) sessionIDs(r *rows, q *cancellation, st *statement, values []pgtypes.Value) (ids []*int32, _ error) {
	if len(q.argument) == 1 && len(q.rest) == 0 {
		text := q.argument[0].Text
		if q.argument[0].Kind == sqllex.Parameter {
			text = values[q.argument[0].Number()].Text
		}
		if id, err := strconv.ParseInt(text, 10, 32); err == nil {
			return []*int32{new(int32(id))}, nil
		}
	}
	const maxIDs = 1 << 16
	err := c.answer(r, st.inner(q.query()), values)
	for err == nil {
		var batch arrow.RecordBatch
		var from, to int
		batch, from, to, err = r.take(maxIDs)
		if batch == nil {
			break
		}
		column, ok := batch.Column(0).(*array.Int32)
		if !ok || len(ids) >= maxIDs {
			return nil, Errorf("54000", "%s takes at most %d integers", cancelFunction, maxIDs)
		}
		for row := from; row < to; row++ {
			var id *int32
			if column.IsValid(row) {
				id = new(column.Value(row))
			}
			ids = append(ids, id)
		}
	}
	return ids, err
}

// cancelOthers answers such a query.
func (c *Session) cancelOthers(r *rows, q *cancellation, st *statement, values []pgtypes.Value) error {
	ids, err := c.sessionIDs(r, q, st, values)
	if err != nil {
		return err
	}
	found := array.NewBooleanBuilder(memory.DefaultAllocator)
	for _, id := range ids {
		if id == nil {
			found.AppendNull()
			continue
		}
		other := c.sessions.find(uint32(*id))
		found.Append(other != nil)
		if other == nil {
			c.warn("01000", fmt.Sprintf("this node has no session with the pid %d", *id))
			continue
		}
		if !c.hasLoginOf(other) {
			if err := c.identity.Authorize(auth.Alter, auth.Cluster()); err != nil {
				return Errorf("42501", "cannot cancel a statement of another user: %v", err)
			}
		}
		other.cancel()
	}
	r.hold(array.NewRecordBatch(q.result, []arrow.Array{found.NewArray()}, int64(len(ids))))
	return nil
}
