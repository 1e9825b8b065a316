package sqlwrite

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/sql/pgtypes"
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
		"create table t (a int);;":                         "CREATE TABLE",
		"/* a /* nested */ comment */ DROP -- x\n TABLE t": "DROP TABLE",
		"create table t (exclude int, \"as\" text)":        "CREATE TABLE",
		"alter table if exists only t rename to u":         "ALTER TABLE",
		"alter table t replace with tidemark.s.u":          "ALTER TABLE",
		"drop view if exists a, s.b restrict":              "DROP VIEW",
		"create schema if not exists tidemark.s":           "CREATE SCHEMA",
		"drop schema a, b cascade":                         "DROP SCHEMA",
		"create index if not exists i on t (a, b)":         "CREATE INDEX",
		"insert into t (a, b) values (1, 'x'), (-2, null)": "INSERT",
		"insert into t values (date '2026-01-02', $$;$$)":  "INSERT",
	} {
		d := Parse(text, true)
		require.NotNil(t, d, text)
		require.NoError(t, d.err, text)
		require.Equal(t, command, d.Command, text)
	}
}

func TestOtherStatementsAreLeftToAWorker(t *testing.T) {
	for _, text := range []string{
		"", "select 1", "delete from t", "create view v as select 1", "drop materialized view v",
		"create table t as select 1", "create table t (a) as select 1", "drop table t; drop table u", "create table t (a text) -- \xff",
		"insert into t select 1", "insert into t values (1 + 1)", "insert into t values (now())", "insert into t values (default)",
		"insert into t values (1) returning a", "insert into t values (1); select 1", "insert into t values ('open",
		"insert into t values (array[1, 'a'])", "insert into t values (array[$1])", "insert into t values ($0)", `insert into t values (E'\0')`,
	} {
		require.Nil(t, Parse(text, true), text)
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
		{"create table u (a money)", "42704", "money"},
		{"create table u (a numeric(39))", "42704", "numeric"},
		{"create table u (a numeric(2, 3))", "42704", "numeric"},
		{"create table u (a timestamp(2))", "42704", "timestamp"},
		{"create table u (a time with time zone)", "42704", "timetz"},
		{"create table u (a uuid[])", "42704", "uuid"},
		{"create table u (a int default 0)", "0A000", `DEFAULT of column "a"`},
		{"create table u (a int not null unique)", "0A000", "UNIQUE"},
		{"create table u (a int references t)", "0A000", "REFERENCES"},
		{"create table u (a int generated always as (1))", "0A000", "GENERATED"},
		{"create table u (a int, constraint c check (a > 0))", "0A000", `CHECK of constraint "c"`},
		{"create table u (a int, foreign key (a) references t)", "0A000", "FOREIGN KEY"},
		{"create table u (a int, exclude using gist (a with =))", "0A000", "EXCLUDE"},
		{"create table u (a character varying(5))", "0A000", "varchar(5)"},
		{"create table u (a char)", "0A000", "char(1)"},
		{"create table u (a bigserial)", "0A000", "bigserial"},
		{"create table u (a int) partition by range (a)", "0A000", "PARTITION"},
		{"create unique index on t (name)", "0A000", "UNIQUE"},
		{"create index on t (lower(name))", "0A000", "no indexes"},
		{"create schema s authorization ana", "0A000", "AUTHORIZATION"},
		{"alter table t add a int not null", "0A000", "NOT NULL"},
		{"alter table t add primary key (name)", "0A000", "PRIMARY KEY"},
		{"alter table t drop name", "0A000", "tidemark table alter"},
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
		"text": "string", "character varying": "string", "bytea": "binary", "int[]": "list<int32>",
		"date": "date", "time(6)": "time(us)", "timestamp(0) without time zone": "timestamp(s)", "timestamp(9) with time zone": "timestamp(ns, UTC)",
	} {
		d := Parse(fmt.Sprintf("create table t (a %s)", declared), true)
		require.NoError(t, d.err, declared)
		columns := d.definition.(tableCreation).columns
		require.Equal(t, want, arrowtext.FormatType(columns.fields[0].Type), declared)
		require.Equal(t, declared == "numeric", len(columns.warnings) > 0, declared)
	}
}

func FuzzParse(f *testing.F) {
	f.Add("create table if not exists s.t (a numeric(5, 2) not null, b text[], constraint k primary key (a))")
	f.Add(`insert into t (a, "b") values (-1.5e3::real, E'\n'), ($2, array['a', null]::text[])`)
	f.Add("alter table t add column if not exists a int, add b timestamp with time zone")
	f.Fuzz(func(t *testing.T, text string) {
		if d := Parse(text, !strings.HasSuffix(text, " ")); d != nil && d.err != nil {
			require.NotEmpty(t, codeOf(d.err))
		}
	})
}
