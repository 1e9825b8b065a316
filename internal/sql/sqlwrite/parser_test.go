package sqlwrite

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
	"github.com/tidemark-io/tidemark/internal/sql/sqlquery"
	"github.com/tidemark-io/tidemark/internal/sql/sqltoken"
)

// codeOf returns the SQLSTATE that an error has of its own, or "".
func codeOf(err error) string {
	if coded, ok := errors.AsType[*pgtypes.Error](err); ok {
		return coded.Code
	}
	return ""
}

func TestDefinitionsAndInsertsOfConstantsNeedNoWorker(t *testing.T) {
	for text, command := range map[string]string{
		"create table t (a int);;":                                  "CREATE TABLE",
		"/* a /* nested */ comment */ DROP -- x\n TABLE t":          "DROP TABLE",
		"create table t (exclude int, \"as\" text)":                 "CREATE TABLE",
		"alter table if exists only t rename to u":                  "ALTER TABLE",
		"alter table t replace with tidemark.s.u":                   "ALTER TABLE",
		"drop view if exists a, s.b restrict":                       "DROP VIEW",
		"create schema if not exists tidemark.s":                    "CREATE SCHEMA",
		"drop schema a, b cascade":                                  "DROP SCHEMA",
		"create index if not exists i on t (a, b)":                  "CREATE INDEX",
		"truncate table only a, b continue identity":                "TRUNCATE TABLE",
		"create sequence s as integer start with 1":                 "CREATE SEQUENCE",
		"create function f() returns int as $$ a; $$":               "CREATE FUNCTION",
		"alter schema s owner to ana":                               "ALTER SCHEMA",
		"revoke usage on schema public from public":                 "REVOKE",
		"comment on table t is 'a'":                                 "COMMENT",
		"insert into t overriding system value values (B'1', N'a')": "INSERT",
		"insert into t (a, b) values (1, 'x'), (-2, null)":          "INSERT",
		"insert into t values (date '2026-01-02', $$;$$)":           "INSERT",
	} {
		d := Parse(text, true)
		require.NotNil(t, d, text)
		require.NoError(t, d.err, text)
		require.Equal(t, command, d.Command, text)
		requireSameFromTokens(t, text)
	}
}

func TestOtherStatementsAreLeftToAWorker(t *testing.T) {
	for _, text := range []string{
		"", "select 1", "delete from t", "create view v as select 1", "drop materialized view v",
		"create table t as select 1", "create table t (a) as select 1", "drop table t; drop table u", "create table t (a text) -- \xff",
		"insert into t select 1", "insert into t values (1 + 1)", "insert into t values (now())",
		"insert into t values (1) returning a", "insert into t values (1); select 1", "insert into t values ('open",
		"insert into t values (array[1, 'a'])", "insert into t values (array[$1])", "insert into t values ($0)", `insert into t values (E'\0')`,
	} {
		require.Nil(t, Parse(text, true), text)
		requireSameFromTokens(t, text)
	}
}

// tokensOf returns nil for a text that has none, or a mistake in them.
func tokensOf(text string) sqltoken.Tokens {
	tokens, err := sqltoken.Tokenize(text)
	if err != nil {
		return nil
	}
	return tokens
}

// requireSameFromTokens checks that the parser finds the same in a statement's tokens as in their text.
func requireSameFromTokens(t *testing.T, text string) {
	tokens := tokensOf(text)
	if sqlquery.CheckText(text) != nil || tokens == nil {
		return
	}
	want, got := Parse(tokens.Written(), true), ParseTokens(tokens)
	require.Equal(t, takeConstants(want), takeConstants(got), text)
	require.Equal(t, want, got, text)
}

// takeConstants removes the function that gives a statement's constants, since functions cannot be compared, and returns those.
func takeConstants(d *Direct) (rows [][]constant) {
	if !d.ChangesRows() {
		return nil
	}
	for row := range d.constants.rows {
		rows = append(rows, slices.Clone(row))
	}
	d.constants.rows = nil
	return rows
}

func TestTokensMeanWhatTheirTextDoes(t *testing.T) {
	for _, text := range []string{
		"insert into t values (n'a ', b'1'), (N'b', B'0')", "insert into t values (n 'a ')", "insert into t values (b/**/'1')", "insert into t values (n",
		"insert into t values (E'a'\n'\\tb') on conflict do nothing", "update t set a = $2, b = default where id in (1, $1)",
		"delete from t where id = 1 for update", "create table t (a int default 1)", "create table t (a int default 1 + 1 not null, b text default ('a'))",
		"alter table t alter a set default 1", "alter table t alter a set default 1 +", "create table t (a int", "drop",
	} {
		requireSameFromTokens(t, text)
	}
}

func TestOnlyClientsOfPostgreSQLHaveNumberedParametersAndFoldedNames(t *testing.T) {
	const insert = "insert into t values ($1, $3::int), ($2, 1)"
	require.Equal(t, 3, Parse(insert, true).Parameters)
	require.Nil(t, Parse(insert, false))

	const drop = `drop table Shop."My ""T"""`
	for isPostgres, schema := range map[bool]string{true: "shop", false: "Shop"} {
		want := []tableName{{{text: schema}, {text: `My "T"`, isQuoted: true}}}
		require.Equal(t, want, Parse(drop, isPostgres).definition.(tableDrop).tables)
	}
}

func TestMistakesInADefinitionAreNamed(t *testing.T) {
	for _, c := range []struct{ text, code, message string }{
		{"create table u (a int", "42601", "at end of input"},
		{"drop table t u", "42601", `at or near "u"`},
		{`drop table ""`, "42601", "at or near"},
		{"drop table other.s.t", "42601", "tidemark.schema.table"},
		{"create table u (a int, A int)", "42701", "named twice"},
		{"create table u (a int primary key, b int primary key)", "42P16", "PRIMARY KEY (a, b)"},
		{"create table u (a int default)", "42601", `at or near ")"`},
		{"create table u (a int check (a > (0))", "42601", "at end of input"},
		{"create table u (a int, primary key (a) b int)", "42601", `at or near "b"`},
		{"create table u (like t)", "0A000", "LIKE"},
		{"create table u (a int) inherits (t)", "0A000", "INHERITS"},
		{"create schema s authorization ana", "0A000", "AUTHORIZATION"},
		{"alter table t add a int primary key", "0A000", "another statement"},
		{"alter table t drop name", "0A000", "tidemark table alter"},
		{"alter table t enable row level security", "0A000", "tidemark table alter"},
		{"alter table only t attach partition u default", "0A000", "--load-via-partition-root"},
		{"revoke select on t from ana", "0A000", "tidemark acl"},
		{"alter default privileges revoke all on tables from ana", "0A000", "tidemark acl"},
		{"create policy p on t using (false)", "0A000", "tidemark acl"},
		{"create function f() returns void begin atomic select 1", "0A000", "BEGIN ATOMIC"},
	} {
		err := Parse(c.text, true).err
		require.ErrorContains(t, err, c.message, c.text)
		require.Equal(t, c.code, codeOf(err), c.text)
	}
}

func TestTheTypesOfSQLBecomeThoseOfArrow(t *testing.T) {
	for declared, want := range map[string]string{
		"smallint": "int16", "INTEGER": "int32", "pg_catalog.int8": "int64", "utinyint": "uint8", "boolean": "bool",
		"real": "float32", "float": "float64", "float(24)": "float32", "float(25)": "float64", "double precision": "float64",
		"numeric": "decimal(38, 9)", "decimal(5)": "decimal(5, 0)", "numeric(10, 2)": "decimal(10, 2)",
		"text": "string", "character varying": "string", "bytea": "binary", "int[]": "list<int32>", "int8 ARRAY": "list<int64>",
		"date": "date", "time(6)": "time(us)", "timestamp(0) without time zone": "timestamp(s)", "timestamp(9) with time zone": "timestamp(ns, UTC)",
	} {
		field, warnings := defineColumn(t, Session{}, declared)
		require.Equal(t, want, arrowtext.FormatType(field.Type), declared)
		require.Equal(t, declared == "numeric", warnings != "", declared)
	}
}

func defineColumn(t *testing.T, session Session, definition string) (_ arrow.Field, warnings string) {
	t.Helper()
	d := Parse(fmt.Sprintf("create table t (a %s, z int)", definition), true)
	require.NoError(t, d.err, definition)
	columns := d.definition.(tableCreation).columns
	fields, texts, err := columns.fields(session)
	require.NoError(t, err, definition)
	require.Equal(t, "z", fields[len(fields)-1].Name, definition)
	return fields[0], strings.Join(texts, "\n")
}

func TestWhatAColumnDoesNotKeepGetsAWarning(t *testing.T) {
	session := Session{SearchPath: []string{"s"}, Types: &UserTypes{}, SkipsConstraints: true}
	for _, text := range []string{
		`create type s."Mood" as enum ('a', 'b')`, "create domain year as int not null check (value > 0)", "create domain s.years s.year[] default '{}'",
	} {
		_, err := (&Service{}).Run(t.Context(), Parse(text, true), session)
		require.NoError(t, err, text)
	}
	for _, c := range []struct{ definition, stored, warning string }{
		{"character varying(5)[]", "list<string>", "^$"},
		{"char", "string", "^$"},
		{"timestamp(2) with time zone", "timestamp(us, UTC)", "microseconds"},
		{"time(0)", "time(us)", "microseconds"},
		{"numeric(78, 0)", "string", "as text.*: a"},
		{"numeric(5, -2)", "string", "as text"},
		{"time with time zone", "string", "as text"},
		{"bit varying(3)", "string", "as text"},
		{"uuid[]", "list<string>", "as text"},
		{"box[]", "string", "as text"},
		{"public.geometry(Point, 4326)", "string", "as text"},
		{`"Mood"[]`, "list<string>", "as text"},
		{"s.year", "int32 not null", "^$"},
		{"years", "list<int32>", "^$"},
		{"bigserial", "int64 not null", "sequences and computed defaults are not applied.*: a"},
		{"int generated by default as identity (start with 5)", "int32 not null", "defaults"},
		{"int[] default array[1, 2]::int[] not null", "list<int32> not null", "^$"},
		{"int default case when 1 is not null then 2 end", "int32", "defaults"},
		{"text default null::character varying", "string", "^$"},
		{"int constraint f references s.u (id) on delete set null on update no action deferrable not null", "int32 not null", "not enforce FOREIGN KEY$"},
		{`text collate pg_catalog."C" unique, constraint c check (a in ('x', ')')), exclude using gist (a with =)`, "string", "enforce UNIQUE or CHECK or EXCLUDE"},
		{"int check (a > 0) not enforced not null, foreign key (a) references u on delete set null not deferrable not enforced", "int32 not null", "^$"},
		{"text generated always as (z::text) stored", "int32", "left out of the table: a"},
	} {
		field, warnings := defineColumn(t, session, c.definition)
		stored := arrowtext.FormatType(field.Type)
		if !field.Nullable {
			stored += " not null"
		}
		require.Equal(t, c.stored, stored, c.definition)
		require.Regexp(t, c.warning, warnings, c.definition)
	}
}

func TestARuleThatTablesDoNotKeepIsRefusedByDefault(t *testing.T) {
	for _, definition := range []string{
		"int unique", "int check (a > 0) not null", "int references u", "int, check (a is not null) not valid", "int unique not enforced check (a > 0)",
		"time(0)", "int generated always as (1) stored",
	} {
		d := Parse("create table t (a "+definition+")", true)
		require.NoError(t, d.err, definition)
		_, _, err := d.definition.(tableCreation).columns.fields(Session{})
		require.ErrorContains(t, err, "skip_constraints", definition)
	}
}

func TestATextColumnKeepsItsDeclaredTypeAndCollation(t *testing.T) {
	for definition, want := range map[string][2]string{
		"varchar": {}, `text collate "C"`: {}, "character varying(5)[]": {"varchar(5)"}, "char": {"char(1)"}, "bpchar": {"bpchar"},
		"public.citext": {"citext"}, "numeric(50, 0)": {"numeric"}, `text collate pg_catalog."de-DE-x-icu"`: {"text", "de-DE"},
	} {
		field, _ := defineColumn(t, Session{}, definition)
		name, locale := arrowcast.DeclaredType(field)
		require.Equal(t, want, [2]string{name, locale}, definition)
	}
}

func FuzzParse(f *testing.F) {
	f.Add("create table if not exists s.t (a numeric(5, 2) not null, b text[], constraint k primary key (a))")
	f.Add(`insert into t (a, "b") values (-1.5e3::real, E'\n'), ($2, array['a', null]::text[])`)
	f.Add("alter table t add column if not exists a int, add b timestamp with time zone")
	f.Add("alter table only t alter a set default case when b then f(1, 2) end, add constraint k foreign key (a) references u, owner to o")
	f.Add("create domain d as varchar(3)[] default '{}' check (value <> '')")
	f.Fuzz(func(t *testing.T, text string) {
		if d := Parse(text, !strings.HasSuffix(text, " ")); d != nil && d.err != nil {
			require.NotEmpty(t, codeOf(d.err))
		}
		requireSameFromTokens(t, text)
	})
}
