package sqlquery

import (
	"errors"
	"math"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
)

var columns = arrowtest.Schema("id int64, Name string, count int64, user struct<id int64>")

func project(text string) (*Statement, *Projection, error) {
	s, err := Parse(text)
	if err != nil {
		return nil, nil, err
	}
	p, err := s.Project(columns)
	return s, p, err
}

func TestStatementsNameTheirTableColumnsAndFilter(t *testing.T) {
	for text, want := range map[string][3]string{
		"select * from t": {"t", "id Name count user", ""},
		`SELECT name, id AS "the id", id n FROM db.t;`:      {"db.t", "Name the id n", ""},
		"select count, 1 from tidemark.default.t limit 3":   {"default.t", "count 1", ""},
		"select count(*) from t where id = 1 limit 1":       {"t", "count", "id = 1"},
		"select COUNT(1) as n from kafka.a.b":               {"kafka.a.b", "n", ""},
		`select x.* from "a-b" x where x.id = 1 -- comment`: {"a-b", "id Name count user", "id = 1"},
		"select t.id from t where t.user.id = 1":            {"t", "id", "user.id = 1"},
		"select id from user where user.id = 1":             {"user", "id", "user.id = 1"},
		"select 1":                                          {"", "1", ""},
	} {
		s, p, err := project(text)
		require.NoError(t, err, text)
		require.Equal(t, want[0], s.Table, text)
		require.Equal(t, want[1], strings.Join(arrowcast.Names(p.Schema), " "), text)
		if want[2] == "" {
			require.Nil(t, s.Filter(columns), text)
			continue
		}
		where, err := filter.Parse(want[2])
		require.NoError(t, err)
		require.Equal(t, where.String(), s.Filter(columns).String(), text)
	}
}

func TestOtherSQLIsRefusedWithWhatIsSupported(t *testing.T) {
	for _, text := range []string{
		"", "select", "select distinct id from t", "select id from t order by all", "select id from t group by id", "select max(id + 1) from t",
		"select id, count(*) from t", "select * from t join u using (id)", "select * from t, u", "select * from (select 1) x",
		"select id + 1 from t", "select * from t limit 1 offset 1", "select * from t where id = 1 order by id + 1", "select * from t where",
		"select * from t where lower(name) = 'a'", "select * from t where id in (select 1)", "select * from t union select * from u",
		"insert into t values (1)", "delete from t", "select * from t; select * from u", "with x as (select 1) select * from x",
	} {
		_, _, err := project(text)
		require.ErrorContains(t, err, Supported, text)
	}
}

func TestMistakesAreNamed(t *testing.T) {
	for text, want := range map[string]string{
		"select nam from t":                                     `no column "nam"; it has id, Name`,
		"select id\nfrom t group by 1":                          `unexpected "group" at line 2, column 8`,
		"select * from t where id = 1 && id = 2":                `"&"`,
		"select * from t where lower(name) = 'a'":               "the only function is now()",
		"select user.id from t":                                 "select whole columns",
		"select * from t limit 1.5":                             "whole number",
		"select id":                                             "need FROM",
		"select * as x from t":                                  "cannot have a name",
		"select " + strings.Repeat("*,", 2000) + "* from t":     "more than 4096 columns",
		"select " + strings.Repeat(" ", filter.MaxBytes):        "the limit is",
		"select * from t where " + strings.Repeat("(", 100_000): "levels of parentheses",
	} {
		_, _, err := project(text)
		require.ErrorContains(t, err, want, "%.50s", text)
	}
}

func TestAProjectionRepeatsColumnsAndConstants(t *testing.T) {
	_, p, err := project("select id, 7 as c, ID as again from t")
	require.NoError(t, err)
	require.Equal(t, []string{"id"}, p.Columns)
	rows := func(schema *arrow.Schema, text string) arrow.RecordBatch {
		batch, _, err := array.RecordFromJSON(memory.DefaultAllocator, schema, strings.NewReader(text))
		require.NoError(t, err)
		return batch
	}
	got := p.Apply(rows(arrowtest.Schema("id int64"), `[{"id": 1}, {"id": null}]`))
	require.True(t, array.RecordEqual(rows(p.Schema, `[{"id": 1, "c": 7, "again": 1}, {"c": 7}]`), got), got)
}

func TestSortKeysPreferTheNamesOfTheResultAndDoubtfulOnesAreRefused(t *testing.T) {
	for text, want := range map[string][]SortKey{
		"select name as id from t order by ID desc, t.id nulls first": {{Column: "Name", IsDescending: true}, {Column: "id", NullsFirst: true}},
		"select id, name from t order by 2 asc nulls last, count":     {{Column: "Name", NullsLast: true}, {Column: "count"}},
		"select id from t order by 0":                                 nil,
		"select id from t order by 2":                                 nil,
		"select id from t order by 1.0":                               nil,
		"select id from t order by user.id":                           nil,
		"select id, name as ID from t order by id":                    nil,
		"select min(t.id), MAX(name) n from t":                        {{Column: "id", NullsLast: true}, {Column: "Name", IsDescending: true, NullsLast: true}},
		"select min(id), name from t":                                 nil,
		"select min(id) from t limit 1 offset 0":                      {{Column: "id", NullsLast: true}},
		"select count(*) from t order by 1":                           nil,
	} {
		s, p, err := project(text)
		require.NoError(t, err, text)
		keys, err := s.SortKeys(columns, p)
		require.Equal(t, want, keys, text)
		require.Equal(t, want == nil, errors.Is(err, ErrInvalid), text)
	}
}

func TestAnOrderFollowsTheKeyIfItBeginsAsThatDoesApartFromFixedColumns(t *testing.T) {
	for order, want := range map[string]string{
		"a": "ascending", "a desc, c desc, x": "descending", "b desc, a, c": "ascending", "b": "ascending",
		"c": "", "a, c desc": "", "a, x, c": "", "x": "",
	} {
		var keys []SortKey
		for key := range strings.SplitSeq(order, ", ") {
			column, isDescending := strings.CutSuffix(key, " desc")
			keys = append(keys, SortKey{Column: column, IsDescending: isDescending})
		}
		isDescending, ok := KeyOrder(keys, []string{"a", "b", "c"}, []string{"b"})
		require.Equal(t, want != "", ok, order)
		require.Equal(t, want == "descending", isDescending, order)
	}
}

func TestNaNSortsAboveInfinityAndTiesKeepTheirOrder(t *testing.T) {
	b := array.NewRecordBuilder(memory.DefaultAllocator, arrowtest.Schema("x float64"))
	b.Field(0).AppendNull()
	b.Field(0).(*array.Float64Builder).AppendValues([]float64{math.NaN(), 0, math.Inf(1), math.Copysign(0, -1), -1}, nil)
	rows := b.NewRecordBatch()
	require.Equal(t, []int32{5, 2, 4, 3, 1, 0}, Sort(rows, []SortKey{{Column: "x"}}))
	require.Equal(t, []int32{1, 3, 2, 4, 5, 0}, Sort(rows, []SortKey{{Column: "x", IsDescending: true}}))
	require.Equal(t, []int32{0, 1, 3, 2, 4, 5}, Sort(rows, []SortKey{{Column: "x", IsDescending: true, NullsFirst: true}}))
}

func FuzzParse(f *testing.F) {
	f.Add("select id, name n from t order by 1 desc nulls first, n, t.count limit 5 offset 2")
	f.Add(`select a.id as "x", 1, a.* from tidemark.db.t a where a.id in (1, ?) limit 5;`)
	f.Add("select count(*) from t")
	f.Fuzz(func(t *testing.T, text string) {
		s, p, err := project(text)
		if err != nil {
			require.True(t, errors.Is(err, ErrInvalid), err)
			return
		}
		require.Len(t, p.outputs, p.Schema.NumFields())
		s.Filter(columns)
		if _, err := s.SortKeys(columns, p); err != nil {
			require.ErrorIs(t, err, ErrInvalid)
		}
	})
}
