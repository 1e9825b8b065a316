package sqlsession

import (
	"context"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
	"github.com/tidemark-io/tidemark/internal/service/sqlpool"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/sql/sqlserver"
	"github.com/tidemark-io/tidemark/internal/sql/sqlwrite"
)

// binding is the [sqlserver.Binding] of one execution of a statement.
type binding struct {
	session   *Session
	statement *statement
	values    []pgtypes.Value
	// rows reserves the memory of a query's result. It is nil for a write.
	rows *rows
	// at has the tables that are read at the transaction's snapshot, and transaction holds the rows of a write. Either may be nil.
	at          map[string]tableservice.TableAt
	transaction *sqlwrite.Transaction
}

// Constants implements [sqlserver.Binding].
func (b *binding) Constants() ([]pgtypes.Value, bool) { return b.values, true }

// WriteSession implements [sqlserver.Binding].
func (b *binding) WriteSession(ctx context.Context) sqlwrite.Session {
	session := b.session.writeSession(ctx)
	session.Transaction = b.transaction
	return session
}

// Transaction implements [sqlserver.Binding].
func (b *binding) Transaction() *sqlwrite.Transaction { return b.transaction }

// Select implements [sqlserver.Binding].
func (b *binding) Select(ctx context.Context) (sqlserver.Result, error) {
	c, st := b.session, b.statement
	if mayEscapePattern(st.Tokens, b.values) {
		return sqlserver.Result{}, nil
	}
	kept := st.lookup
	s, err := c.selectionOf(ctx, st, b.values)
	if s == nil {
		return sqlserver.Result{}, err
	}
	row := s.row(b.values)
	if row == nil || s.NeedsWorkerForKey(row) || (c.settings.values[postgresSemantics] == "on" && s.MayDifferInPostgres(row)) {
		return sqlserver.Result{}, nil
	}
	s.ReadNewestRows(c.settings.values["whole_transactions"] != "on")
	isEarlier := s.ReadAt(b.at)
	if c.settings.values["stale_reads"] == "on" {
		ctx = tableservice.WithStaleReads(ctx)
		b.rows.call.ctx = ctx // with which a scan runs
	}
	if s.IsOrdered() {
		return b.sort(ctx, s, row)
	}
	if !s.IsLookup() || isEarlier || slices.ContainsFunc(b.values, func(v pgtypes.Value) bool { return v.IsNull }) {
		scan := s.Bind(row)
		if scan != nil && s.Scans() { // before its first read, since nothing else bounds how many run at once
			err = b.rows.reserve()
		}
		return sqlserver.Result{Stream: scan}, err
	}
	found, err := s.Find(ctx, row)
	if err == nil {
		return sqlserver.Result{Rows: found, Schema: s.Result()}, nil
	}
	st.lookup = nil
	if s == kept && ctx.Err() == nil { // the table may have changed since
		return b.Select(ctx)
	}
	return sqlserver.Result{}, err
}

// sort is [binding.Select] for a selection with ORDER BY, min or max.
func (b *binding) sort(ctx context.Context, s *selection, parameters arrow.RecordBatch) (sqlserver.Result, error) {
	nulls := sqlserver.NullsLastWithWarning
	if b.session.settings.values[postgresSemantics] == "on" {
		nulls = sqlserver.NullsFirst
	}
	sorted, err := s.Sort(ctx, parameters, nulls)
	if sorted == nil {
		return sqlserver.Result{}, err
	}
	if err == nil && !isSmall(sorted) {
		err = b.rows.reserve()
	}
	return sqlserver.Result{Rows: sorted, Schema: sorted.Schema()}, err
}

// ForWorker implements [sqlserver.Binding].
func (b *binding) ForWorker(ctx context.Context) (sqlpool.Statement, error) {
	c, st := b.session, b.statement
	if b.needsTypes() {
		if _, err := c.describeIn(warning.Ignore(ctx), st); err != nil { // running it repeats the warnings
			return sqlpool.Statement{}, err
		}
	}
	t := c.withoutDataClause(st.Tokens)
	parameters, err := boundParameters(t, st.parameters, b.values)
	if err != nil {
		return sqlpool.Statement{}, err
	}
	return c.request(ctx, t, parameters, b.at)
}

// needsTypes reports whether a parameter without a type must get one before the statement runs. A query can be tried with text
// first, unless that would lose a time's offset. A write must not be tried twice.
func (b *binding) needsTypes() bool {
	for i, v := range b.values {
		if b.statement.parameters[i] == 0 && (b.statement.Writes || v.HasOffset()) {
			return true
		}
	}
	return false
}
