package sqlwrite

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/sql/sqlrows"
)

func TestOlderRowsAndWritesThatLeaveAColumnOutGetItsDefault(t *testing.T) {
	for name, key := range map[string]string{"log": "", "keyed": "primary key"} {
		t.Run(name, func(t *testing.T) {
			withTables(t, func(t *testing.T, r *rig) {
				r.expect(
					"create table t (id int "+key+" default 9)", ok,
					"insert into t values (1)", ok,
					"alter table t add n int not null default 7, add s text default 'x'", ok,
					"insert into t (id, s) values (2, null)", ok,
					"alter table t alter n set default -8, alter s drop default, alter id set default 4", ok,
					"insert into t values (3, default, default)", ok,
					"insert into t default values", ok,
					"insert into t (id, n) values (5, null)", "23502",
					"alter table t add m int default 'x'", "22P02",
					"alter table t add m varchar(1) default 'xy'", "invalid",
					"alter table t add m float8 default random()", "0A000",
				)
				rows := arrowtest.Rows(t, arrowtest.Schema("id int32"), "[6]")
				put := flightrpc.Put{Op: flightrpc.OpAppendTable, Path: []string{"t"}}
				writer, err := r.service.o.Tables.Writes.OpenWriter(r.ctx, put, rows.Schema(), tableservice.WriterOptions{})
				require.NoError(t, err)
				require.NoError(t, writer.Write(r.ctx, tableservice.Input{Rows: rows}))
				writer.EndOfInput()
				require.NoError(t, writer.Close())
				require.Equal(t, []string{`[1,7,"x"]`, "[2,7,null]", "[3,-8,null]", "[4,-8,null]", "[6,-8,null]"}, r.rows("t"))
			})
		})
	}
}

func TestAnUpdateKeepsTheValuesThatItDoesNotName(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		r.expect(
			"create table t (id int primary key, a int default 1, b int default 2)", ok,
			"insert into t values (1, 5, 6), (2, 5, 6)", ok,
			"update t set a = default where id = 1", ok,
			"insert into t (id, a) values (2, 7), (3, 7) on conflict (id) do update set a = excluded.a", ok,
		)
		require.Equal(t, []string{"[1,1,6]", "[2,7,6]", "[3,7,2]"}, r.rows("t"))
	})
}

func TestAnInsertStoresItsTimeInTheZoneOfItsSession(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		now := time.Date(2026, 1, 31, 23, 30, 0, 0, time.UTC)
		r.service.o.Now = func() time.Time { return now }
		r.session.Zone = time.FixedZone("", 3600)
		r.expect(
			"create table t (id int, day date default current_date, clock timestamp default (now()))", ok,
			"insert into t (id) values (1)", ok,
			"alter table t add at timestamptz not null default current_timestamp", ok,
		)
		now = now.Add(time.Minute)
		r.expect("insert into t (id, clock) values (2, default)", ok)
		rows := r.rows("t")
		require.Regexp(t, `^\[1,"2026-02-01","2026-02-01.00:30:00Z?","2026-01-31.23:30:00Z"\]$`, rows[0])
		require.Regexp(t, `^\[2,"2026-02-01","2026-02-01.00:31:00Z?","2026-01-31.23:31:00Z"\]$`, rows[1])
	})
}

func TestTheCatalogShowsADefaultAsItIsStored(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		r.session.Types = &UserTypes{}
		r.expect("create type mood as enum ('sad')", ok, "create domain code as text default 'none'", ok)
		for definition, want := range map[string]string{
			"varchar(9) default 'it''s'::character varying": "'it''s'", "char(3) default 'a'::bpchar not null": "'a  '", "mood default 'sad'::mood": "'sad'",
			"inet default '::1'::inet": "'::1'", "code": "'none'", "numeric(9, 2) default (0)::numeric": "0.00", "int default '-1'::integer": "'-1'", "bool default false": "false",
			"jsonb default '{}'::jsonb": "'{}'", "text[] default array[]::text[]": "'{}'", "int[] default array[1, 2]": "'{1,2}'",
			`bytea default '\x00ff'`: `'\x00ff'`, "timestamptz default 'infinity'::timestamp with time zone": "'infinity'",
			"uuid default '00000000-0000-0000-0000-000000000001'::uuid": "'00000000-0000-0000-0000-000000000001'",
			"interval default '1 day'":                                  "'1 day'", "timestamp default now()": "now()",
			"int default 1 + 1": "", "text default now()": "", "timestamp default now() + interval '1 day'": "", "serial": "",
		} {
			r.expect("create table t (c "+definition+")", ok)
			table, err := r.node.Catalog.Table("t")
			require.NoError(t, err)
			column := arrowcast.WithExtensions(table.Newest().Schema).Field(0)
			got, _ := sqlrows.DefaultSQL(column)
			assert.Equal(t, want, got, definition)
			assert.Equal(t, want == "", arrowcast.DefaultOf(column).IsUnsupported, definition)
			if want != "" {
				r.expect("insert into t values (default)", ok)
			}
			r.expect("drop table t", ok)
		}
	})
}
