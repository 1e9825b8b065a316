package cluster

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"
)

const (
	// soakColumns are those of each [soakTable].
	soakColumns = "id bigint not null, n bigint not null, note text not null default 'new'"
	// idsPerRound separates the rows of one round from those of the next.
	idsPerRound = 100
	// forwardedWrite is far longer than a bucket's leader takes to store a batch that a node has passed on before it was killed.
	forwardedWrite = 10 * time.Second
)

type soakRow struct {
	ID, N        int64
	Note, Region string
}

// soakModel is what a table must hold.
type soakModel struct {
	rows map[int64]soakRow
	// written has the time before the last write of each row, if the table has a row TTL.
	written map[int64]time.Time
	// region is the default of the column that is added, and empty before that.
	region string
}

func (m soakModel) clone() soakModel {
	return soakModel{rows: maps.Clone(m.rows), written: maps.Clone(m.written), region: m.region}
}

// put inserts a row with the defaults if it is missing, and sets its n.
func (m soakModel) put(id, n int64) {
	row, exists := m.rows[id]
	if !exists {
		row = soakRow{ID: id, Note: "new", Region: m.region}
	}
	row.N = n
	m.rows[id] = row
	if m.written != nil {
		m.written[id] = time.Now()
	}
}

func (m soakModel) deleteBelow(limit int64) {
	maps.DeleteFunc(m.rows, func(id int64, _ soakRow) bool { return id < limit })
}

func (m soakModel) compare(stored []soakRow) error {
	unseen := maps.Clone(m.rows)
	for _, row := range stored {
		if want, exists := unseen[row.ID]; !exists || want != row {
			return fmt.Errorf("the row %v is wrong or repeated, and should be %v", row, m.rows[row.ID])
		}
		delete(unseen, row.ID)
	}
	for id, row := range unseen {
		if m.written == nil || !mayHaveExpired(m.written[id]) {
			return fmt.Errorf("the row %v is missing", row)
		}
	}
	return nil
}

// soakChange is statements that take effect together or not at all, and their effect.
type soakChange struct {
	statements []string
	apply      func(soakModel)
}

func oneStatement(apply func(soakModel), format string, args ...any) soakChange {
	return soakChange{statements: []string{fmt.Sprintf(format, args...)}, apply: apply}
}

func committed(changes ...soakChange) soakChange {
	statements := []string{"begin"}
	for _, c := range changes {
		statements = append(statements, c.statements...)
	}
	return soakChange{statements: append(statements, "commit"), apply: func(m soakModel) {
		for _, c := range changes {
			c.apply(m)
		}
	}}
}

func rolledBack(c soakChange) soakChange {
	return soakChange{statements: slices.Concat([]string{"begin"}, c.statements, []string{"rollback"}), apply: func(soakModel) {}}
}

// soakTable is a table with a lake and a view, which one client changes with SQL.
type soakTable struct {
	*soak
	name  string
	model soakModel
	// changes returns those of a round, whose new rows have ids from first on.
	changes func(first int64) []soakChange
}

// newTable takes what follows the columns in CREATE TABLE, and flags of `table alter`.
func (s *soak) newTable(name, definition string, flags ...string) *soakTable {
	s.must(s.execute(s.ctx, fmt.Sprintf("create table %s (%s%s", name, soakColumns, definition)))
	s.tables(s.Nodes, append([]string{"table", "alter", name, "--lake", "--lake-freshness=5s"}, flags...)...)
	s.createView(name+"_totals", "", "select note, count(*) as row_count, sum(n) as n from "+name+" group by note")
	return &soakTable{soak: s, name: name, model: soakModel{rows: map[int64]soakRow{}}}
}

func (t *soakTable) insert(id int64) soakChange {
	return oneStatement(func(m soakModel) { m.put(id, 1) }, "insert into %s (id, n) values (%d, 1)", t.name, id)
}

func (t *soakTable) upsert(id, n int64) soakChange {
	return oneStatement(func(m soakModel) { m.put(id, n) }, "insert into %s (id, n) values (%d, %d) on conflict (id) do update set n = excluded.n", t.name, id, n)
}

func (t *soakTable) deleteKey(id int64) soakChange {
	return oneStatement(func(m soakModel) { delete(m.rows, id) }, "delete from %s where id = %d", t.name, id)
}

// markPaid updates a part of all rows.
func (t *soakTable) markPaid() soakChange {
	return oneStatement(func(m soakModel) {
		for id, row := range m.rows {
			if id%3 == 0 {
				row.N++
				row.Note = "paid"
				m.rows[id] = row
			}
		}
	}, "update %s set n = n + 1, note = 'paid' where id %% 3 = 0", t.name)
}

// newOrders returns a log, which each UPDATE, MERGE and DELETE rewrites.
func (s *soak) newOrders() *soakTable {
	t := s.newTable("orders", ")")
	t.changes = func(first int64) (changes []soakChange) {
		for id := first; id < first+6; id++ {
			changes = append(changes, t.insert(id))
		}
		merge := oneStatement(func(m soakModel) {
			m.put(first+1, m.rows[first+1].N+10)
			m.put(first+20, 10)
		}, "merge into orders o using (values (%d), (%d)) s (id) on o.id = s.id when matched then update set n = o.n + 10 "+
			"when not matched then insert (id, n) values (s.id, 10)", first+1, first+20)
		deleteOld := oneStatement(func(m soakModel) { m.deleteBelow(first) }, "delete from orders where id < %d", first)
		return append(changes, t.markPaid(), committed(t.insert(first+10), t.insert(first+11)), rolledBack(t.insert(first+12)),
			merge, rolledBack(t.markPaid()), committed(deleteOld))
	}
	return t
}

// newAccounts returns a primary-key table whose keys stay the same.
func (s *soak) newAccounts() *soakTable {
	t := s.newTable("accounts", ", primary key (id))", "--retention", soakRetention.String())
	t.changes = func(first int64) (changes []soakChange) {
		for id := int64(0); id < 18; id += 3 {
			set := oneStatement(func(m soakModel) { m.put(id, -first) }, "update accounts set n = %d where id = %d", -first, id)
			changes = append(changes, t.upsert(id, first), t.upsert(id+1, first), committed(set, t.deleteKey(id+1), t.upsert(id+2, first)))
		}
		return append(changes, t.markPaid(), rolledBack(t.deleteKey(0)))
	}
	return t
}

// newSessions returns a primary-key table whose keys expire.
func (s *soak) newSessions() *soakTable {
	t := s.newTable("sessions", fmt.Sprintf(", primary key (id)) with (row_ttl = '%.0f seconds')", soakRetention.Seconds()), "--retention", soakRetention.String())
	t.model.written = map[int64]time.Time{}
	t.changes = func(first int64) (changes []soakChange) {
		for id := first; id < first+10; id++ {
			changes = append(changes, t.upsert(id, 1))
		}
		// A key of each earlier round is written again, also at about the time at which it expires.
		for age := range min(first/idsPerRound, 5) {
			changes = append(changes, t.upsert(first-(age+1)*idsPerRound+age, 2))
		}
		return append(changes, committed(t.upsert(first+10, 1), t.deleteKey(first+9)))
	}
	return t
}

func (t *soakTable) expiring() []string {
	if t.model.written == nil {
		return nil
	}
	return []string{t.name, t.name + "_totals"}
}

func (t *soakTable) addColumn(int) {
	t.model.region = "north"
	t.must(t.execute(t.ctx, "alter table "+t.name+" add column region text not null default 'north'"))
	for id, row := range t.model.rows {
		row.Region = t.model.region
		t.model.rows[id] = row
	}
}

func (t *soakTable) write(ctx context.Context, round int) error {
	for _, c := range t.changes(int64(round * idsPerRound)) {
		if err := t.change(ctx, c); err != nil {
			return fmt.Errorf("%s: %w", t.name, err)
		}
	}
	return nil
}

// change makes a change exactly once. After a failure, the table must have all of it or none.
func (t *soakTable) change(ctx context.Context, c soakChange) error {
	for {
		after := t.model.clone()
		c.apply(after)
		wasSent := false
		err := t.session(ctx, func(conn *pgx.Conn) error {
			wasSent = true
			return t.send(ctx, conn, c.statements)
		})
		if err == nil {
			t.model = after
			return nil
		}
		if err := t.tolerate(ctx, t.name, err); err != nil {
			return err
		}
		if !wasSent {
			continue
		}
		if !changedNothing.MatchString(err.Error()) {
			time.Sleep(forwardedWrite)
		}
		stored, err := t.read(ctx)
		if err != nil {
			return err
		}
		if after.compare(stored) == nil {
			t.model = after
			return nil
		}
		if err := t.model.compare(stored); err != nil {
			return fmt.Errorf("after the failure of %q: %w", c.statements, err)
		}
	}
}

func (t *soakTable) read(ctx context.Context) ([]soakRow, error) {
	return soakQuery(ctx, t.soak, "select * from "+t.name, pgx.RowToStructByNameLax[soakRow])
}

func (t *soakTable) check(ctx context.Context, _ int) {
	stored, err := t.read(ctx)
	t.must(err)
	require.NoError(t.t, t.model.compare(stored), t.name)
	require.NoError(t.t, t.model.compare(soakLake[soakRow](ctx, t.soak, t.name, "*")), "the lake of %s", t.name)
	view := t.name + "_totals"
	t.must(t.execute(ctx, "refresh materialized view "+view))
	if t.model.written != nil { // the model cannot tell which rows have expired
		t.tables(t.Nodes, "view", "verify", view)
		return
	}
	want := soakTotals{}
	for _, row := range t.model.rows {
		want.add(row.Note, row.N)
	}
	require.Equal(t.t, want, t.readTotals(ctx, "select note, row_count, n::bigint from "+view), view)
}

// soakReports creates, renames, empties and drops tables, as a tool that loads data does.
type soakReports struct{ *soak }

func (s *soak) newReports() soakReports {
	s.must(s.execute(s.ctx, "create table staging as select -1::bigint as round, 0::bigint as i"))
	return soakReports{s}
}

func (soakReports) expiring() []string { return nil }

func (soakReports) addColumn(int) {}

func (r soakReports) write(ctx context.Context, round int) error {
	return r.execute(ctx,
		"truncate staging",
		"create temporary table numbers (i bigint)",
		"insert into numbers values (1), (2), (3)",
		fmt.Sprintf("insert into staging select %d, i from numbers", round),
		"drop table if exists next_report",
		"create table next_report as select * from staging",
		"drop table if exists report",
		"alter table next_report rename to report")
}

func (r soakReports) check(ctx context.Context, round int) {
	rows, err := soakQuery(ctx, r.soak, "select round, i from report", pgx.RowToStructByPos[struct{ Round, I int }])
	r.must(err)
	require.ElementsMatch(r.t, []struct{ Round, I int }{{round, 1}, {round, 2}, {round, 3}}, rows, "report")
}
