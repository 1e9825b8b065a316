package filter

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/alecthomas/participle/v2"
	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
)

var now = time.Date(2013, 3, 31, 12, 0, 0, 0, time.UTC)

func sample(t testing.TB) arrow.RecordBatch {
	columns := []struct {
		name     string
		dataType arrow.DataType
		values   string
	}{
		{"n", arrow.PrimitiveTypes.Int8, `[-128, 0, 3, 127, null]`},
		{"big", arrow.PrimitiveTypes.Int64, `["-9223372036854775808", 0, 4, "9223372036854775807", 1]`},
		{"u", arrow.PrimitiveTypes.Uint64, `[0, 1, "9223372036854775808", "18446744073709551615", 2]`},
		{"small", arrow.PrimitiveTypes.Uint8, `[0, 1, 128, 255, 2]`},
		{"f", arrow.PrimitiveTypes.Float32, `["-Inf", "-0", 0.1, "NaN", null]`},
		{"price", &arrow.Decimal128Type{Precision: 10, Scale: 2}, `["-1.50", "0", "3.00", "3.01", null]`},
		{"carrier", arrow.BinaryTypes.String, `["", "UA", "it's", "Ünï_%", null]`},
		{"raw", arrow.BinaryTypes.Binary, `["", "AP8=", "/w==", "VUE=", "AA=="]`},
		{"id", &arrow.FixedSizeBinaryType{ByteWidth: 16}, `[null, "AAAAAAAAAAAAAAAAAAAAAQ==", null, null, null]`},
		{"ok", arrow.FixedWidthTypes.Boolean, `[true, false, true, false, null]`},
		{"date", arrow.FixedWidthTypes.Date32, `["1969-12-31", "2013-02-28", "2013-03-01", "2013-03-31", null]`},
		{"at", &arrow.TimestampType{Unit: arrow.Millisecond, TimeZone: "UTC"}, `[-1, "2013-02-28T12:00:00Z", "2013-03-31T11:00:00Z", "2013-03-31T11:00:00.001Z", null]`},
		{"clock", arrow.FixedWidthTypes.Time32s, `[0, 36000, 36001, 86399, null]`},
		{"took", arrow.FixedWidthTypes.Duration_ms, `[-1, 0, 1500, 5400000, null]`},
		{"a b", arrow.StructOf(arrow.Field{Name: "City", Type: arrow.BinaryTypes.String, Nullable: true}), `[{"City": "Oslo"}, {"City": null}, null, {"City": "Rome"}, null]`},
		{"tags", arrow.ListOf(arrow.BinaryTypes.String), `[[], null, ["a"], null, null]`},
		{"attrs", arrow.MapOf(arrow.BinaryTypes.String, arrow.BinaryTypes.String), `[[{"key": "a", "value": "x"}, {"key": "user.id", "value": "7"}],
			[], null, [{"key": "user.id", "value": "8"}], [{"key": "A", "value": "x"}, {"key": "user.id", "value": null}]]`},
		{"events", arrow.ListOf(arrow.StructOf(
			arrow.Field{Name: "ids", Type: arrow.ListOf(arrow.PrimitiveTypes.Int32), Nullable: true},
			arrow.Field{Name: "attrs", Type: arrow.MapOf(arrow.BinaryTypes.String, arrow.BinaryTypes.String), Nullable: true},
		)), `[[{"ids": [1, null]}, {"ids": [2], "attrs": [{"key": "u", "value": "7"}]}], [null], null, [{"ids": [], "attrs": []}], [{"ids": [2]}]]`},
		{"list_contains", arrow.PrimitiveTypes.Int8, `[1, 2, 3, 4, 5]`},
		{"nothing", arrow.Null, `[null, null, null, null, null]`},
	}
	var fields []arrow.Field
	var arrays []arrow.Array
	for _, c := range columns {
		a, _, err := array.FromJSON(memory.DefaultAllocator, c.dataType, strings.NewReader(c.values))
		require.NoError(t, err, c.name)
		fields, arrays = append(fields, arrow.Field{Name: c.name, Type: c.dataType, Nullable: true}), append(arrays, a)
	}
	return array.NewRecordBatch(arrow.NewSchema(fields, nil), arrays, 5)
}

// examples maps filters to the rows of the sample that they select.
var examples = map[string]string{
	"n = 3": "2", "3 >= N": "012", "n <> 3": "013", "not n == 3": "013", "not not n = 3": "2", "n > 2.5": "23", "n = 2.5": "", "n != 2.5": "0123",
	"n < 1e30": "0123", "n >= -128": "0123", "n < 'NaN'": "0123", "n > '-inf'": "0123", "n = '3'": "2", "n between 0 and 3": "12",
	"n not between 0 and 3": "03", "n not between null and 3": "3", "n in (0, 3, null)": "12", "n not in (0, 3)": "03", "n not in (0, null)": "",
	"n = any([0, 3, null])": "12", "not n = ANY(array[0, 3])": "03", "carrier in ('UA', X'55', 'a', carrier)": "0123",
	"n = null": "", "not n = null": "", "n is null": "4", "n is not null": "0123", "n in (big, 3)": "12", "3 in (n, price)": "2",
	"big = 9223372036854775807": "3", "big > 9223372036854775807": "", "big <= -9223372036854775808": "0", "big in (0, 1)": "14",
	"u > 9223372036854775807": "23", "u = 18446744073709551615": "3", "u > -1": "01234", "u > big": "01234", "small >= 128": "23", "small in (1, 255, 256)": "13",
	"f = 0.1": "2", "f = 0": "1", "f = 'nan'": "3", "f > 'Infinity'": "3", "f > 0": "23", "f < -1e300": "0", "f != 'NaN'": "012", "f = f": "0123", "f < n": "02",
	"price = 3": "2", "price > 3.005": "3", "price <= -1.5": "0", "price < 1e80": "0123", "price = n": "12",
	"carrier = ''": "0", "carrier in ('UA', 'it''s')": "12", "carrier > 'UA'": "23", "carrier like '%'": "0123", "carrier like 'U_'": "1",
	"carrier like '_n_!_!%' escape '!'": "3", "carrier not like '%t%s'": "013", "carrier ilike 'ü%'": "3", "carrier like 'U%A%A'": "", "carrier like 'i%'": "2",
	"raw = x'00FF'": "1", "raw = 'UA'": "3", "raw >= X'ff'": "2", "raw = carrier": "0", "id = '00000000-0000-0000-0000-000000000001'": "1",
	"ok": "02", "not ok": "13", "ok = false": "13", "ok or n is null": "024", "not (ok and n = 3)": "013", "not (ok or big = 0)": "3",
	"date = date '2013-03-01'": "2", "date < '1970-01-01'": "0", "date > '2013-03-01 00:00:01'": "3", "date < at": "0123",
	"at > now() - interval '1 hour'": "3", "at = now() - interval '1 month'": "1", "at = '2013-03-31T13:00+02:00'": "2",
	"at >= timestamp '2013-03-31 11:00:00.0005'": "3", "at < date '2013-03-30' + interval '1 day 11 hours'": "01",
	"clock > time '10:00:00.5'": "23", "took = interval '90 minutes'": "3", "took <= '1.5 seconds'": "012",
	`"a b".city = 'Oslo'`: "0", "`a b`.City is null": "124", `"a b" is null`: "24", `"a b"."City" != 'Oslo'`: "3", "tags is not null": "02",
	"nothing = 1": "", "nothing is null": "01234", "1=0": "", "true": "01234", "'a' < 'b' -- why\n and /* not */ null is null": "01234",
	"attrs['user.id'] = '7'": "0", "attrs['user.id'] != '7'": "3", "attrs['user.id'] is null": "124", "attrs.a like 'x'": "0", `"a b"['City'] = 'Rome'`: "3",
	"list_contains(tags, 'a')": "2", "not LIST_CONTAINS(tags, 'a')": "0", "not list_contains(tags, null)": "", "list_contains(nothing, 1)": "", "list_contains = 2": "1",
	"list_contains(events.ids, 2)": "04", "not list_contains(events.ids, 1)": "134", "list_contains(events.attrs['u'], '7')": "0", "events.ids is null": "2",
	"n = 0 or n = 3 and ok": "12", "(n = 0 or n = 3) and ok": "2",
}

func digits(rows []int32) (text string) {
	for _, row := range rows {
		text += fmt.Sprint(row)
	}
	return text
}

func TestFiltersSelectTheRowsThatSQLWould(t *testing.T) {
	rows := sample(t)
	for text, want := range examples {
		p, err := Compile(text, rows.Schema(), now)
		require.NoError(t, err, text)
		require.Equal(t, want, digits(selectRows(p, rows)), text)
		checkConsistent(t, text, rows)
	}
}

// checkConsistent checks that a filter's own text, its complement, a slice of the rows, statistics and keys agree with Select.
func checkConsistent(t *testing.T, text string, rows arrow.RecordBatch) {
	e, err := Parse(text)
	if err != nil {
		require.ErrorIs(t, err, ErrInvalid)
		return
	}
	p, err := e.Compile(rows.Schema(), now)
	if err != nil {
		require.ErrorIs(t, err, ErrInvalid)
		return
	}
	selected := selectRows(p, rows)
	again, err := Compile(e.String(), rows.Schema(), now)
	require.NoError(t, err, e.String())
	require.Equal(t, selected, selectRows(again, rows), e.String())
	for from := range rows.NumRows() {
		for to := from + 1; to <= rows.NumRows(); to++ {
			part := rows.NewSlice(from, to)
			matches := slices.ContainsFunc(selected, func(row int32) bool { return from <= int64(row) && int64(row) < to })
			require.Equal(t, matches, len(selectRows(p, part)) > 0, text)
			require.True(t, !matches || p.MayMatch(statsOf(part)), "%s skips rows %d to %d", text, from, to)
		}
	}
	for _, key := range [][]string{{"big", "raw"}, {"raw", "u"}, {"small", "u", "big"}} {
		ranges, encoder := p.KeyRanges(rows.Schema(), key), rowcodec.NewKeys(rows, key)
		listed, complete := p.Keys(rows.Schema(), key[:1])
		for i := 1; i < len(ranges); i++ {
			require.LessOrEqual(t, string(ranges[i-1].To), string(ranges[i].From), text)
		}
		for _, row := range selected {
			k := encoder.Append(nil, int(row))
			require.True(t, slices.ContainsFunc(ranges, func(r KeyRange) bool {
				return bytes.Compare(r.From, k) <= 0 && (r.To == nil || bytes.Compare(k, r.To) < 0)
			}), text)
			require.True(t, !complete || slices.ContainsFunc(listed, func(prefix []byte) bool { return bytes.HasPrefix(k, prefix) }), text)
		}
	}
}

func statsOf(rows arrow.RecordBatch) func([]string) Stats {
	return func(path []string) Stats {
		var s Summary
		for row := range rows.NumRows() {
			s.AddRange(rows, path, int(row), int(row)+1)
		}
		return s.Stats()
	}
}

func TestCombinedFiltersFollowThreeValuedLogic(t *testing.T) {
	rows, random := sample(t), rand.New(rand.NewPCG(1, 2))
	var texts []string
	for text := range examples {
		texts = append(texts, text)
	}
	slices.Sort(texts)
	selects := func(text string) []int32 {
		p, err := Compile(text, rows.Schema(), now)
		require.NoError(t, err, text)
		return selectRows(p, rows)
	}
	both := func(a, b []int32) string {
		return digits(slices.DeleteFunc(a, func(row int32) bool { return !slices.Contains(b, row) }))
	}
	for range 100 {
		a, b := "("+texts[random.IntN(len(texts))]+")", "("+texts[random.IntN(len(texts))]+")"
		require.Equal(t, both(selects(a), selects(b)), digits(selects(a+" and "+b)), a+b)
		require.Equal(t, both(selects("not "+a), selects("not "+b)), digits(selects("not ("+a+" or "+b+")")), a+b)
		checkConsistent(t, a+" and "+b, rows)
		checkConsistent(t, a+" or not "+b, rows)
	}
}

func TestStatisticsRuleOutRows(t *testing.T) {
	schema := sample(t).Schema()
	for _, c := range []struct {
		filter string
		stats  Stats
		want   bool
	}{
		{"n = 3", Stats{}, true},
		{"attrs.a = 'x'", Stats{AllNull: true}, true},
		{"n = 3", Stats{Min: int64(4)}, false},
		{"n in (1, 9)", Stats{Min: int64(2), Max: int64(8)}, false},
		{"n != 3", Stats{Min: int64(3), Max: int64(3)}, false},
		{"n > 0", Stats{AllNull: true}, false},
		{"n is null", Stats{NoNulls: true}, false},
		{"f > 5", Stats{Min: 0.0, Max: 1.0}, true},
		{"f > 5", Stats{Min: 0.0, Max: 1.0, NoNaNs: true}, false},
		{"carrier like 'U%'", Stats{Min: []byte("A"), Max: "T"}, false},
		{"price > 3", Stats{Type: arrow.PrimitiveTypes.Int8, Max: int64(3)}, false},
		{"price >= 3", Stats{Type: arrow.PrimitiveTypes.Int8, Max: int64(3)}, true},
		{"at > '1970-01-01 00:00:01'", Stats{Type: arrow.FixedWidthTypes.Timestamp_us, Max: int64(1e6)}, false},
		{"ok", Stats{Min: false, Max: false}, false},
	} {
		p, err := Compile(c.filter, schema, now)
		require.NoError(t, err)
		require.Equal(t, c.want, p.MayMatch(func([]string) Stats { return c.stats }), "%s with %+v", c.filter, c.stats)
	}
}

func TestBoundsOfLongTextAreShort(t *testing.T) {
	long := strings.Repeat("x", 100)
	values, _, err := array.FromJSON(memory.DefaultAllocator, arrow.BinaryTypes.String, strings.NewReader(`["`+long+`b", "`+long+`a"]`))
	require.NoError(t, err)
	rows := array.NewRecordBatch(arrow.NewSchema([]arrow.Field{{Name: "s", Type: values.DataType()}}, nil), []arrow.Array{values}, 2)
	stats := statsOf(rows)([]string{"s"})
	require.Equal(t, []any{long[:32], long[:31] + "y"}, []any{stats.Min, stats.Max})
}

func TestSubnormalHalfFloatsKeepTheirValue(t *testing.T) {
	bits := memory.NewBufferBytes([]byte{0xA8, 0x80, 0, 0}) // about -0.00001, and 0
	values := array.MakeFromData(array.NewData(arrow.FixedWidthTypes.Float16, 2, []*memory.Buffer{nil, bits}, nil, 0, 0))
	rows := array.NewRecordBatch(arrow.NewSchema([]arrow.Field{{Name: "h", Type: values.DataType()}}, nil), []arrow.Array{values}, 2)
	p, err := Compile("h = -0.00001 and h < -0.000009", rows.Schema(), now)
	require.NoError(t, err)
	require.Equal(t, "0", digits(selectRows(p, rows)))
}

func TestKeyRangesNarrowToAPrefixAndARange(t *testing.T) {
	schema := sample(t).Schema()
	p, err := Compile("carrier in ('A', 'B') and small > 100 and n != 0", schema, now)
	require.NoError(t, err)
	require.Equal(t, []KeyRange{{[]byte("A\x00\x01e"), []byte("A\x00\x02")}, {[]byte("B\x00\x01e"), []byte("B\x00\x02")}},
		p.KeyRanges(schema, []string{"carrier", "small"}))
	_, listed := p.Keys(schema, []string{"carrier", "small"})
	require.False(t, listed)
}

func TestMistakesAreNamedWithTheirPosition(t *testing.T) {
	schema := sample(t).Schema()
	for text, want := range map[string]string{
		"n = 1 and carier = 'UA'":      `position 11: there is no column "carier"; did you mean "carrier"?`,
		"carrier = UA":                 `position 11: there is no column "UA"; if it is text, put it in single quotes`,
		`"a b".cty = 1`:                `did you mean "a b.City"?`,
		"n.x = 1":                      `column "n" is not a struct`,
		"n =":                          "position 4: the filter ends too early",
		" ":                            "ends too early",
		"n = 1\nand (ok":               "line 2, position 8: the filter ends too early",
		"n in (1,, 2)":                 `position 9: unexpected ","`,
		"n = 1 && ok":                  `position 7: unexpected "&"; write AND`,
		"carrier = 'UA":                "position 11: the quote ' is not closed",
		"n = 1 ok":                     `position 7: unexpected "ok"`,
		"n is 3":                       `position 6: unexpected "3"`,
		"lower(carrier) = 'ua'":        "position 1: the only function is now()",
		"n + 1 > 2":                    "position 3: ",
		"n = 'x'":                      `position 5: column "n" is of type int8, so expected a number, not "x"`,
		"carrier = 3":                  "expected text in single quotes",
		"n = 1e9999":                   "expected a number",
		"at > '2013-02-30'":            "expected a date or a timestamp",
		"n like '1%'":                  "LIKE needs text",
		"list_contains(n, 1)":          "is not a list",
		"list_contains(tags, n)":       "takes a column and a value",
		"list_contains(events.idz, 1)": `did you mean "events.ids"`,
		"events.ids = 1":               "with list_contains",
		"tags = 1":                     "allows only IS NULL",
		"n":                            `"n" is not a condition`,
		"n = carrier":                  "cannot be compared",
		"n = ?":                        "the parameter has no value",
		"raw = x'0'":                   "pairs of hexadecimal digits",
		"\xff":                         "not UTF-8",

		strings.Repeat("(", MaxBytes):   "position 65: more than 64 levels",
		strings.Repeat(" ", MaxBytes+1): "the limit is 262144",
	} {
		_, err := Compile(text, schema, now)
		require.ErrorIs(t, err, ErrInvalid, "%.40s", text)
		require.ErrorContains(t, err, want, "%.40s", text)
	}
}

func TestFixTimeKeepsTheMeaning(t *testing.T) {
	rows := sample(t)
	text, err := FixTime("at > now() - interval '1 hour'", now)
	require.NoError(t, err)
	p, err := Compile(text, rows.Schema(), now.Add(-time.Hour))
	require.NoError(t, err)
	require.Equal(t, "3", digits(selectRows(p, rows)))
}

func TestEmbeddedFilterTakesEveryValueAsAParameter(t *testing.T) {
	type statement struct {
		Where *Expr `parser:"'SELECT' ('WHERE' @@)?"`
		Limit int   `parser:"('LIMIT' @Number)?"`
	}
	rows, statements := sample(t), participle.MustBuild[statement](ParserOptions()...)
	for i, field := range rows.Schema().Fields() {
		if domainOf(field.Type).class == noClass {
			continue
		}
		s, err := statements.ParseString("", "select where T."+field.Name+" = ? limit 3")
		require.NoError(t, err)
		require.Equal(t, 3, s.Limit)
		where := s.Where.Unqualify("t")
		fields, err := where.Parameters(rows.Schema())
		require.NoError(t, err)
		require.Equal(t, []arrow.Field{field}, fields)
		for row := range int(rows.NumRows()) {
			bound, err := where.Bind(array.NewRecordBatch(arrow.NewSchema(fields, nil), rows.Columns()[i:i+1], rows.NumRows()), row)
			require.NoError(t, err)
			p, err := Compile(bound.String(), rows.Schema(), now)
			require.NoError(t, err)
			require.Equal(t, rows.Column(i).IsValid(row), slices.Contains(selectRows(p, rows), int32(row)), bound.String())
		}
		_, err = where.Bind(rows, 0)
		require.ErrorContains(t, err, "it has 1 parameters")
	}
}

func TestAListAsAParameterStandsForItsItems(t *testing.T) {
	rows := sample(t)
	e, err := Parse("not n = any(?) and big >= ?")
	require.NoError(t, err)
	fields, err := e.Parameters(rows.Schema())
	require.NoError(t, err)
	for list, want := range map[string]string{"[0, 3]": "3", "[]": "1234", "[0, null]": "", "null": ""} {
		text := `[{"n": [7], "big": 0}, {"n": ` + list + `, "big": 0}]`
		values, _, err := array.RecordFromJSON(memory.DefaultAllocator, arrow.NewSchema(fields, nil), strings.NewReader(text))
		require.NoError(t, err)
		bound, err := e.Bind(values, 1)
		require.NoError(t, err)
		p, err := Compile(bound.String(), rows.Schema(), now)
		require.NoError(t, err)
		selected, err := p.Select(t.Context(), rows)
		require.NoError(t, err)
		require.Equal(t, want, digits(selected), list)
	}
}

func TestOnlyAnEqualityThatMustHoldFixesAColumn(t *testing.T) {
	e, err := Parse("N = 1 and (? = big and u = small) and (ok = true or f = 1) and not price = 1 and took >= ?")
	require.NoError(t, err)
	require.Equal(t, []string{"n", "big"}, e.FixedColumns(sample(t).Schema()))
}

func FuzzFilter(f *testing.F) {
	for text := range examples {
		f.Add(text)
	}
	rows := sample(f)
	f.Fuzz(func(t *testing.T, text string) { checkConsistent(t, text, rows) })
}

func TestATimeNeedsAnOffsetBesideAColumnWithAnotherZoneThanUTC(t *testing.T) {
	schema := arrow.NewSchema([]arrow.Field{{Name: "at", Type: &arrow.TimestampType{Unit: arrow.Second, TimeZone: "Europe/Oslo"}}}, nil)
	for text, isRefused := range map[string]bool{
		"at = '2026-01-31 08:00:00'": true, "at < date '2026-01-31'": true, "at in ('2026-01-31 08:00Z', '2026-01-31')": true,
		"at between timestamptz '2026-01-31 08:00' and now()": true,
		"at = '2026-01-31 08:00:00+01:00'":                    false, "at < '2026-01-31T08:00:00Z'": false, "at > now() - interval '1 day'": false,
	} {
		e, err := Parse(text)
		require.NoError(t, err)
		_, err = e.Compile(schema, time.Unix(0, 0))
		if !isRefused {
			require.NoError(t, err, text)
			continue
		}
		require.ErrorContains(t, err, "needs an offset", text)
		require.True(t, e.MayDifferInDuckDB(schema), text)
	}
}
