package sqlwrite

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost/hosttest"
	"github.com/tidemark-io/tidemark/internal/sql/sqlrows"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// rig is the tables of one node, in virtual time and without listeners.
type rig struct {
	t       *testing.T
	ctx     context.Context
	node    *hosttest.Node
	service *Service
	session Session
}

func withTables(t *testing.T, test func(*testing.T, *rig)) {
	synctest.Test(t, func(t *testing.T) {
		n := hosttest.Start(t, meta.NewestLevel)
		test(t, newRig(t, n, n.Meta, n.Catalog))
	})
}

// newRig returns a service that uses the tablets of a node, with that node's metadata or another connection to it.
func newRig(t *testing.T, n *hosttest.Node, log *meta.Log, catalog *tablecatalog.Catalog) *rig {
	tables := tableservice.New(tableservice.Options{
		NodeID: hosttest.NodeID, Meta: log, Catalog: catalog, Tablets: n.Host, LookupBytes: 1 << 26, Now: n.Now,
		Address: func(int32) string { return "" },
	})
	t.Cleanup(tables.Close)
	service := New(Options{
		NodeID: hosttest.NodeID, NodeEpoch: n.Epoch, Meta: log, Catalog: catalog, Tables: tables, Log: slog.New(slog.DiscardHandler),
		CaptureOf:   func(*tablecatalog.Table) (string, error) { return "", nil },
		Readers:     func(string) ([]string, error) { return nil, nil },
		SaveCatalog: func(context.Context) error { return nil },
	})
	session := Session{Zone: time.UTC, Admit: func(context.Context, arrow.RecordBatch) error { return nil }}
	return &rig{t: t, ctx: t.Context(), node: n, service: service, session: session}
}

const ok = "ok"

var namesOfKinds = map[tableservice.Kind]string{tableservice.Invalid: "invalid", tableservice.NotFound: "not found", tableservice.Exists: "exists"}

// expect runs pairs of a statement and what it must give: ok, a SQLSTATE, or else the kind of its error.
func (r *rig) expect(steps ...string) {
	r.t.Helper()
	for step := range slices.Chunk(steps, 2) {
		got := ok
		_, err := r.service.Run(r.ctx, Parse(step[0], true), r.session)
		if err != nil {
			got = cmp.Or(codeOf(err), namesOfKinds[tableservice.KindOf(err)])
		}
		require.Equal(r.t, step[1], got, "%s: %v", step[0], err)
	}
}

func (r *rig) tables() (names []string) {
	for t := range r.node.Meta.View().Tables() {
		names = append(names, t.Name)
	}
	slices.Sort(names)
	return names
}

func (r *rig) rows(table string) (lines []string) {
	tables := r.service.o.Tables
	plan, err := tables.Plans.Plan(r.ctx, table, flightrpc.Selection{})
	require.NoError(r.t, err)
	require.NoError(r.t, tables.Scans.Read(r.ctx, plan, func(rows arrow.RecordBatch, _ protocol.Batch) error {
		lines = append(lines, arrowtest.Lines(rows)...)
		return nil
	}))
	slices.Sort(lines)
	return lines
}

func TestStatementsDefineAndFillTables(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		r.session.SearchPath = []string{"shop"}
		r.expect(
			"create schema Shop", ok,
			"create schema shop", "42P06",
			"create schema if not exists tidemark.shop", ok,
			"create table Stock (shop text, item int, n bigint not null, constraint k primary key (shop, item))", ok,
			`create table "STOCK" (a int)`, "exists",
			"create table if not exists stock (a int)", ok,
			"create table kafka.x (a int)", "invalid",
			"create table u (a int, primary key (b))", "42703",
			"insert into stock values ('a', 1, 5), ('a', 1, 6)", "23505",
			"insert into stock values ('a', 1, 6)", ok,
			"insert into stock values ('b', 1, 5), ('b', 2, null)", "23502",
			"insert into stock (shop, item) values ('c', 1)", "invalid",
			"alter table stock add note text, add column if not exists n int", ok,
			"alter table stock add Note text", "42701",
			"alter table stock rename to goods", ok,
			"alter table stock add x int", "not found",
			"alter table if exists stock add x int", ok,
			"create index on goods (n)", ok,
			"create unique index on absent (n)", "not found",
			"create table u (a strng)", "42704",
			"alter table goods add m int not null", "0A000",
			"alter table goods add m serial", "0A000",
			"alter table goods add primary key (n)", "42P16",
		)
		require.Equal(t, []string{"shop.goods"}, r.tables())
		require.Equal(t, []string{`["a",1,6,null]`}, r.rows("shop.goods"))
	})
}

func TestADefaultThatIsNotAppliedNeverBecomesANull(t *testing.T) {
	for name, key := range map[string]string{"log": "", "keyed": "primary key"} {
		t.Run(name, func(t *testing.T) {
			withTables(t, func(t *testing.T, r *rig) {
				r.expect(
					"create table t (id int "+key+", a int default 3 + 4, b uuid)", ok,
					"insert into t (id, b) values (1, null)", "invalid",
					"insert into t values (1, default, null)", "0A000",
					"insert into t default values", "0A000",
					"insert into t (id, a) values (2, null)", ok,
					"alter table only t alter column b set default gen_random_uuid(), alter id add generated always as identity", ok,
					"insert into t (id, a) values (3, 1)", "invalid",
					"alter table t alter a drop default", ok,
					"insert into t (id, b) values (4, null)", ok,
				)
				put := flightrpc.Put{Op: flightrpc.OpAppendTable, Path: []string{"t"}}
				_, err := r.service.o.Tables.Writes.OpenWriter(r.ctx, put, arrowtest.Schema("id int32"), tableservice.WriterOptions{})
				require.ErrorContains(t, err, `column "b" is missing, and its default is not applied`)
				require.Equal(t, []string{"[2,null,null]", "[4,null,null]"}, r.rows("t"))
			})
		})
	}
}

func TestADropChecksEveryNameFirst(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		all := []string{"default.t", "shop.Twin", "shop.t", "shop.twin"}
		for _, name := range all {
			_, err := r.service.o.Tables.DDL.CreateTable(r.ctx, protocol.CreateTable{
				Name: name, Schema: protocol.Schema{Schema: arrowtest.Schema("n int64")},
			})
			require.NoError(t, err)
		}
		r.expect(
			"drop table t, absent", "not found",
			`drop table "T"`, "not found",
			"drop table t, shop.twin", "42P09",
			"drop view t", "42809",
			"drop schema shop", "2BP01",
			"drop schema shop, absent cascade", "3F000",
			`drop schema shop, "default" cascade`, "invalid",
		)
		require.Equal(t, all, r.tables())

		r.session.SearchPath = []string{"shop"}
		r.expect(`drop table if exists T, absent, tidemark.shop."Twin" cascade`, ok)
		require.Equal(t, []string{"default.t", "shop.twin"}, r.tables())
		r.expect("drop schema if exists shop, absent cascade", ok, "drop schema shop", "3F000")
		require.Equal(t, []string{"default.t"}, r.tables())
	})
}

func TestAnInsertGoesToAWorkerOnlyIfThatCouldHelp(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		r.expect("create table t (n int not null)", ok)
		for values, isDeclined := range map[string]bool{
			"(1), (1.5)": true, "(1), (1, 2)": true, "(1), (null)": false, "(1), ('1.5')": false, strings.Repeat("(1), ", 60_000) + "(1.5)": false,
		} {
			_, err := r.service.Run(r.ctx, Parse("insert into t values "+values, true), r.session)
			require.Regexp(t, `row \d+: .* No row was stored`, err)
			_, declined := errors.AsType[*DeclinedError](err)
			require.Equal(t, isDeclined, declined, "%.20s", values)
		}
		require.Empty(t, r.rows("t"))
	})
}

func TestAFailedCopyNamesItsLineAndStoresNothing(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		r.expect("create table notes (id int not null, note text)", ok)
		load := func(data ...io.Reader) error {
			c := Copy{Into: tokensOf("notes"), Format: sqlrows.Format{IsCSV: true, Delimiter: ',', Quote: '"', Escape: '"'}, HasHeader: true, MatchesHeader: true}
			c.Begin = func(int) io.Reader { return io.MultiReader(data...) }
			_, err := r.service.Copy(r.ctx, c, r.session)
			return err
		}
		for data, want := range map[string]string{
			"id,note\n1,\"a\nb\"\nx,c\n": `line 4: the value "x" does not fit column "id"`,
			"id,note\n1\n":               "line 2: expected 2 values, .* DELIMITER",
			"id,note\n1,a,b\n":           "line 2: expected 2 values, but found more",
			"id,note\n1,a\n\n":           "line 3: .* the line is empty",
			"id,note\n,a\n":              "line 2: .* NOT NULL",
			"id,note\n1,\"a\n2,b\n":      "line 2: a quote is not closed",
			"id,note\n1,\xe9\n":          "line 2: .* UTF-8",
			"id,note\n\\.\n1,a\n":        "line 2: .* more lines follow",
			"id,note\r1,a\r":             "line 1: a carriage return",
			"note,id\n1,1\n":             "line 1: the header",
		} {
			require.Regexp(t, want+".* No row was stored", load(strings.NewReader(data)))
		}
		require.Regexp(t, "no disk. No row was stored", load(strings.NewReader("id,note\n1,a\n"), iotest.ErrReader(errors.New("no disk"))))
		require.Empty(t, r.rows("notes"))

		lines := strings.Repeat("1,"+strings.Repeat("x", 1000)+"\n", 3000)
		err := load(strings.NewReader("id,note\n" + lines + lines + "bad\n"))
		require.Regexp(t, `line 6002: .* Rows stored before that: 0$`, err)
		require.Empty(t, r.rows("notes"))
		r.requireNoLoad()
	})
}

func TestATableFromAQueryGetsItsNameOnlyWithAllItsRows(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		schema := arrowtest.Schema("n int64")
		begin := func() Statement {
			s, err := r.service.Open(r.ctx, Request{Command: CreateTable, Table: "t"}, schema)
			require.NoError(t, err)
			require.NoError(t, s.Add(arrowtest.Rows(t, schema, "[1] [2]")))
			require.NotContains(t, r.tables(), "default.t")
			return s
		}
		_, err := begin().Finish(errors.New("the query has failed"))
		require.ErrorContains(t, err, "the query has failed. The table was not created")
		require.Empty(t, r.tables())

		first, second := begin(), begin()
		_, err = first.Finish(nil)
		require.NoError(t, err)
		_, err = second.Finish(nil)
		require.Equal(t, tableservice.Exists, tableservice.KindOf(err))
		require.Equal(t, []string{"default.t"}, r.tables())
		require.Equal(t, []string{"[1]", "[2]"}, r.rows("t"))
	})
}
