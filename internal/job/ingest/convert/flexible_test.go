package convert

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketypes"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/job/ingest/jsontest"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// filledTable is a table of a real catalog, whose rows are kept in memory.
type filledTable struct {
	t         testing.TB
	converter *Converter
	catalog   *tablecatalog.Catalog
	table     *tablecatalog.Table
	batches   []arrow.RecordBatch
	versions  []arrowcast.Version // of each batch
	failures  []string
	restPaths []protocol.RestPath
	misfits   []Misfits
	offset    int64 // of the next records
}

func newFilledTable(t testing.TB, spec protocol.IngestionSpec) *filledTable {
	log, err := meta.Open(t.Context(), metatest.NewMemory("c").Join(), meta.Options{})
	require.NoError(t, err)
	t.Cleanup(func() { _ = log.Close() })
	for _, c := range []meta.Command{
		meta.RegisterNode{Node: 1, ExpectedEpoch: -1, Incarnation: [16]byte{1}},
		meta.AnnounceLevel{Node: 1, Incarnation: [16]byte{1}, Level: meta.LevelRelease040},
		meta.RaiseLevel{Level: meta.LevelRelease040, Nodes: []int32{1}},
	} {
		_, err := log.Do(t.Context(), c)
		require.NoError(t, err)
	}
	return &filledTable{t: t, converter: New(spec, nil, 1<<30), catalog: tablecatalog.New(log, tablecatalog.Options{})}
}

// add stores values as one round.
func (f *filledTable) add(values ...string) *filledTable {
	t, c, ctx := f.t, f.converter, f.t.Context()
	records := make([]Record, len(values))
	for i, value := range values {
		records[i].Value = []byte(value)
		records[i].Offset = f.offset
	}
	if f.table == nil {
		changes, err := c.Decode(ctx, records, c.Declared())
		require.NoError(t, err)
		schema, options, err := c.NewTable(ctx, records, changes)
		require.NoError(t, err)
		f.table, err = f.catalog.Create(ctx, "t", schema, options)
		require.NoError(t, err)
	}
	changes, err := c.Decode(ctx, records, f.table.Newest().Schema)
	require.NoError(t, err)
	for len(changes.Rows) > 0 {
		growth := c.Grow(f.table.Newest().Schema, f.table.Options, changes.Rows[0])
		if growth == nil {
			break
		}
		altered, err := f.catalog.Alter(ctx, f.table, growth.Alteration, f.checkValues)
		if err == nil {
			f.table = altered
			break
		}
		require.ErrorIs(t, err, arrowcast.ErrMismatch, "only a stored value may stand in the way")
		require.True(t, c.CanRestrain(changes, changes.Rows[0]))
		changes, err = c.DecodeAgain(ctx, records, f.table.Newest().Schema, changes, err)
		require.NoError(t, err)
	}
	b, err := c.Assemble(ctx, records, changes, f.table.Newest().Schema, f.table.Options.PrimaryKey)
	require.NoError(t, err)
	f.batches, f.versions = append(f.batches, b.Rows), append(f.versions, f.table.Newest())
	f.restPaths = b.Rest.AddTo(f.restPaths)
	f.misfits = b.Rest.AddMisfitsTo(f.misfits)
	for _, failure := range b.Failures {
		f.failures = append(f.failures, failure.Err.Error())
	}
	return f
}

func (f *filledTable) trickle(values ...string) *filledTable {
	for _, value := range values {
		f.add(value)
	}
	return f
}

func (f *filledTable) checkValues(_ context.Context, _ *tablecatalog.Table, _, to arrowcast.Version) error {
	for i, rows := range f.batches {
		if _, err := arrowcast.ByID(f.versions[i], to).Convert(rows); err != nil {
			return err
		}
	}
	return nil
}

func (f *filledTable) columns() string {
	return arrowtext.FormatFields(f.table.Newest().Schema.Fields())
}

func (f *filledTable) rows() (lines []string) {
	for i, stored := range f.batches {
		rows, err := arrowcast.ByID(f.versions[i], f.table.Newest()).Convert(stored)
		require.NoError(f.t, err)
		for row := range int(rows.NumRows()) {
			lines = append(lines, string(arrowtext.AppendJSONRow(nil, rows, row)))
		}
	}
	return lines
}

func (f *filledTable) requireRebuilds(records []string) {
	require.Empty(f.t, f.failures)
	rows := f.rows()
	require.Len(f.t, rows, len(records))
	for i, row := range rows {
		jsontest.RequireRebuilds(f.t, records[i], row)
	}
	lake, err := laketypes.New(f.table.Newest())
	require.NoError(f.t, err)
	require.NotContains(f.t, strings.Join(lake.Notes(), "\n"), "engines see the name")
}

func valuesOfV(values ...string) (records []string) {
	for _, value := range values {
		records = append(records, `{"v":`+value+`}`)
	}
	return records
}

func TestAnInferredColumnWidensAsFarAsItsValuesNeed(t *testing.T) {
	for want, values := range map[string][]string{
		"v int64":                     {`10`, `1e3`, `-5.0`},
		"v float64":                   {`10`, `9.5`, `0.10000000000000001`},
		"v decimal(38, 1)":            {`9007199254740993`, `9.5`},
		"v decimal(38, 0)":            {`1`, `18446744073709551615`, `-1`},
		"v decimal(38, 20)":           {`1`, `0.1234567890123456789`, `0.12345678901234567891`},
		"v timestamp(ns, UTC)":        {`"2026-01-31T08:00:00Z"`, `"2026-01-31T08:00:01.123456789Z"`},
		"v time(ns)":                  {`"08:00:00"`, `"08:00:00.000000001"`},
		"v list<struct<a float64>>":   {`[{"a":1}]`, `[{"a":1.5},null]`},
		"v int64, _rest string":       {`1`, `{"a":1}`, `[2]`},
		"v list<int64>, _rest string": {`[1]`, `1`, `[[2],3]`},
	} {
		records := valuesOfV(values...)
		f := newFilledTable(t, protocol.IngestionSpec{}).trickle(records...)
		require.Equal(t, want, f.columns())
		f.requireRebuilds(records)
	}
}

func TestMixedFirstValuesMakeTextAndLaterOnesLeaveTheTypeAlone(t *testing.T) {
	for _, values := range [][]string{
		{`1`, `"007"`}, {`1`, `"None"`}, {`true`, `2`}, {`1e-30`, `9007199254740993`}, {`1`, `1e400`},
		{`"2026-01-31"`, `"2026-01-31T08:00:00"`}, {`"2026-01-31T08:00:00Z"`, `"2026-01-31T08:00:00"`},
		{`"0001-01-01T00:00:00Z"`, `"2026-01-31T08:00:01.123456789Z"`},
	} {
		records := valuesOfV(values...)
		together := newFilledTable(t, protocol.IngestionSpec{}).add(records...)
		require.Equal(t, "v string", together.columns(), values)
		together.requireRebuilds(records)

		f := newFilledTable(t, protocol.IngestionSpec{}).add(records[0])
		first := f.columns()
		require.Equal(t, first+", _rest string", f.add(records[1]).columns(), values)
		require.Equal(t, []Misfits{{Path: "v", Values: 1}}, f.misfits)
		f.requireRebuilds(records)
	}
	for _, text := range valuesOfV(`"14 Mar 2026"`, `"NaN"`, `""`) {
		require.Equal(t, "v string", newFilledTable(t, protocol.IngestionSpec{}).add(text).columns())
	}
}

func TestAnInferredColumnTakesWhatADeclaredOneWould(t *testing.T) {
	f := newFilledTable(t, protocol.IngestionSpec{}).trickle(valuesOfV(`10`, `"7"`, `"12.50"`)...)
	require.Equal(t, []string{`{"v":10.0}`, `{"v":7.0}`, `{"v":12.5}`}, f.rows())

	mostlyNumbers := valuesOfV(append([]string{`"12.50"`}, slices.Repeat([]string{`1`}, 10)...)...)
	require.Equal(t, "v float64", newFilledTable(t, protocol.IngestionSpec{}).add(mostlyNumbers...).columns())
	require.Equal(t, "v string", newFilledTable(t, protocol.IngestionSpec{}).add(valuesOfV(`"7"`)...).columns())
}

func TestAnOddValueNeitherDecidesATypeNorKeepsItFromWidening(t *testing.T) {
	records := valuesOfV(append([]string{`"-"`}, slices.Repeat([]string{`999`, `5000`}, 5)...)...)
	f := newFilledTable(t, protocol.IngestionSpec{}).add(records...)
	require.Equal(t, "v int64, _rest string", f.columns())
	later := valuesOfV(`"-"`, `0.5`, `true`)
	require.Equal(t, "v float64, _rest string", f.add(later...).columns())
	require.Equal(t, []Misfits{{Path: "v", Values: 3}}, f.misfits)
	f.requireRebuilds(append(records, later...))

	keyed := newFilledTable(t, protocol.IngestionSpec{Options: protocol.Options{PrimaryKey: []string{"v"}}}).add(records...)
	require.Equal(t, "v string not null", keyed.columns())
}

func TestMisfitsAreCountedForTheirFieldsUntilTheTypeChanges(t *testing.T) {
	f := newFilledTable(t, protocol.IngestionSpec{Schema: declare(t, "n int8")})
	f.add(`{"at":"2026-01-31T08:00:00Z","s":{"a":1,"l":[{"b":1,"c":1}]}}`)
	f.add(`{"n":300,"at":"2026-01-31T08:00:00+01:00","new":[],"s":{"a":null,"l":[{"b":"x","c":2},{"b":"y"},null]}}`)
	require.Equal(t, []Misfits{{MisfitField{Path: "s.l[].b"}, 2}, {MisfitField{Path: "n", Declared: "int8"}, 1}}, f.misfits)
	columns := f.table.Newest().Schema.Fields()
	for _, m := range f.misfits {
		require.GreaterOrEqual(t, m.MakeText(columns), 0)
	}
	const changed = "n string, at timestamp(us, UTC), s struct<a int64, l list<struct<b string, c int64>>>, _rest string"
	require.Equal(t, changed, arrowtext.FormatFields(columns))
	for _, m := range f.misfits {
		require.Equal(t, -1, m.MakeText(declare(t, changed).Fields()))
	}
}

func TestAColumnThatTheTableUsesWidensOrFailsItsRecord(t *testing.T) {
	key := []string{"k"}
	for _, options := range []protocol.Options{
		{PrimaryKey: key, VersionColumn: "v"},
		{PrimaryKey: key, Aggregates: map[string]string{"v": "sum"}},
		{PrimaryKey: key, Aggregates: map[string]string{"v": "max"}},
	} {
		records := []string{`{"k":1,"v":"-"}`, `{"k":1,"v":[]}`, `{"k":1,"v":10}`}
		f := newFilledTable(t, protocol.IngestionSpec{Options: options}).add(records...)
		f.add(`{"k":2,"v":12.5,"note":"new"}`, `{"k":3,"v":"-"}`, `{"k":4,"v":"7"}`, `{"k":5,"v":{}}`, `{"k":6}`)
		require.Equal(t, []string{
			`{"k":1,"v":10.0,"note":null}`, `{"k":2,"v":12.5,"note":"new"}`, `{"k":4,"v":7.0,"note":null}`, `{"k":6,"v":null,"note":null}`,
		}, f.rows())
		require.Len(t, f.failures, 4)
	}
	for _, options := range []protocol.Options{{PartitionBy: key}, {BucketKey: key}} {
		for _, schema := range []protocol.Schema{{}, declare(t, "k int64")} {
			f := newFilledTable(t, protocol.IngestionSpec{Options: options, Schema: schema}).trickle(`{"k":1}`, `{"k":1.5}`, `{"k":"x"}`, `{"k":"2"}`)
			require.Equal(t, []string{`{"k":1}`, `{"k":2}`}, f.rows())
			require.Len(t, f.failures, 2)
		}
	}
	f := newFilledTable(t, protocol.IngestionSpec{Options: protocol.Options{PrimaryKey: key, VersionColumn: "v"}})
	require.Len(t, f.trickle(`{"k":1,"v":"-"}`, `{"k":1,"v":10}`).failures, 1, "as text, 9 would be newer than 10")
}

func TestTheRestHasWhatNoColumnKeeps(t *testing.T) {
	f := newFilledTable(t, protocol.IngestionSpec{Include: []string{"offset"}}).add(`{"n":1,"s":{"a":"x"},"at":"2026-01-31T08:00:00Z"}`)
	deep := strings.Repeat("[", 100) + strings.Repeat("]", 100)
	cases := [][2]string{
		{`{"n":2, "n":3}`, `{"n":2,"n":3}`},
		{`{"s": {"a": "\ud800", "A": [ 1 ]}, "n": 4}`, `{"s":{"a":"\ud800","A":[1]}}`},
		{`{"at":"2026-01-31T08:00:00+02:00"}`, `{"at":"2026-01-31T08:00:00+02:00"}`},
		{`{"none":null,"tags":[],"o":{}}`, `{"tags":[],"o":{}}`},
		{`{"_rest":1,"_OFFSET":2,"_pos":3,"s.a":4,"":5,"\udc00":6}`, `{"_rest":1,"_OFFSET":2,"_pos":3,"s.a":4,"":5,"\udc00":6}`},
		{`{"deep":` + deep + `}`, `{"deep":` + deep + `}`},
	}
	for _, c := range cases {
		rows := f.add(c[0]).rows()
		var row struct {
			Rest string `json:"_rest"`
		}
		require.NoError(t, json.Unmarshal([]byte(rows[len(rows)-1]), &row))
		require.Equal(t, c[1], row.Rest)
	}
	require.Empty(t, f.failures)
	require.Equal(t, "n int64, s struct<a string>, at timestamp(us, UTC), _offset int64, _rest string", f.columns())
	require.Contains(t, f.rows()[1], `"n":3`)
	require.Contains(t, f.rows()[3], `"at":"2026-01-31T06:00:00Z"`)
	require.Equal(t, []string{`{"_rest":null}`}, newFilledTable(t, protocol.IngestionSpec{}).add(`{}`).rows())
}

func TestADeclaredColumnKeepsItsTypeAndTakesOnlyExactValues(t *testing.T) {
	for _, c := range []struct {
		column  string
		stored  map[string]string
		refused []string
	}{
		{"int32", map[string]string{`7`: `7`, `"7"`: `7`, `1e2`: `100`},
			[]string{`"(5)"`, `"1,234"`, `"+49"`, `"007"`, `"None"`, `""`, `" 7"`, `"NaN"`, `1.5`, `2147483648`, `true`}},
		{"float64", map[string]string{`0.1`: `0.1`, `0.10000000000000001`: `0.1`, `"NaN"`: `"NaN"`, `0e5`: `0.0`},
			[]string{`9007199254740993`, `0.1234567890123456789`, `12345678901234.567`, `1e-400`, `1e400`, `"nan"`, `"1 000"`}},
		{"float32", map[string]string{`0.1`: `0.1`, `0.10000000149011612`: `0.1`}, []string{`3.141592653589793`, `16777217`}},
		{"decimal(4, 2)", map[string]string{`1.5`: `1.50`, `"1.50"`: `1.50`}, []string{`1.505`, `100`, `"1,5"`, `"NULL"`}},
		{"bool", map[string]string{`1`: `true`, `"false"`: `false`}, []string{`"yes"`, `"n"`, `2`}},
		{"date", map[string]string{`"14 Mar 2026"`: `"2026-03-14"`, `20260131`: `"2026-01-31"`},
			[]string{`"03/04/2026"`, `"03.04.2026"`, `"25/03/26"`, `"2026-01-31T08:00:00"`, `"NA"`, `20000`}},
		{"timestamp(ms)", map[string]string{`"2026-01-31T08:00:00Z"`: `"2026-01-31T08:00:00"`},
			[]string{`"2026-01-31T08:00:00+02:00"`, `"2026-01-31T08:00:00.0001"`, `20260131`, `1769846400000`}},
		{"string", map[string]string{`1.50`: `"1.50"`, `{"a": 1}`: `"{\"a\": 1}"`}, []string{`"\ud800\u0041"`}},
		{"map<int8, bool>", map[string]string{`{"1":true}`: `{"1":true}`}, []string{`{"01":true}`, `{"1":true,"1":false}`}},
	} {
		spec := protocol.IngestionSpec{Schema: declare(t, "v "+c.column+", _rest string")}
		flexible := newFilledTable(t, spec)
		spec.Strict = true
		strict := newFilledTable(t, spec)
		var want []string
		for value, stored := range c.stored {
			flexible.add(valuesOfV(value)...)
			strict.add(valuesOfV(value)...)
			want = append(want, `{"v":`+stored+`,"_rest":null}`)
		}
		require.Equal(t, want, strict.add(valuesOfV(c.refused...)...).rows(), c.column)
		require.Len(t, strict.failures, len(c.refused))
		for _, record := range valuesOfV(c.refused...) {
			want = append(want, `{"v":null,"_rest":`+string(arrowtext.AppendJSONString(nil, record))+`}`)
		}
		require.Equal(t, want, flexible.add(valuesOfV(c.refused...)...).rows(), c.column)
	}
}

func TestStrictRulesRefuseWhatWouldWidenOrGoToTheRest(t *testing.T) {
	for _, spec := range []protocol.IngestionSpec{{Strict: true}, {OnError: protocol.OnErrorPause}} {
		f := newFilledTable(t, spec).trickle(`{"n":10}`, `{"n":9.5}`, `{"n":{}}`, `{"n":1,"n":2}`, `[{"n":1}]`, `{"s":"14 Mar 2026"}`)
		require.Equal(t, "n int64, s string", f.columns())
		require.Len(t, f.failures, 4)
	}
}

func TestKeysAndTypesThatAPersonChoseDoNotWiden(t *testing.T) {
	f := newFilledTable(t, protocol.IngestionSpec{Options: protocol.Options{PrimaryKey: []string{"id"}, VersionColumn: "v"}})
	f.add(`{"id":1,"v":1,"s":{"price":1,"other":1}}`)
	var err error
	f.table, err = f.catalog.Alter(t.Context(), f.table, protocol.Alteration{Widen: declare(t, "s.price float64")}, f.checkValues)
	require.NoError(t, err)
	f.add(`{"id":"x"}`, `{"id":2,"s":{"price":9007199254740993,"other":0.5}}`)
	require.Equal(t, "id int64 not null, v int64, s struct<price float64, other float64>, _rest string", f.columns())
	require.Equal(t, []string{`field "id": "x" is not a valid int64`}, f.failures)
}

func TestIgnoreExtraWidensButAddsNoRest(t *testing.T) {
	f := newFilledTable(t, protocol.IngestionSpec{IgnoreExtra: true}).trickle(`{"n":1}`, `{"n":1.5,"x":1}`, `{"n":[]}`)
	require.Equal(t, []string{`{"n":1.0}`, `{"n":1.5}`}, f.rows())
	require.Len(t, f.failures, 1)
}

func TestNumbersAreUnixTimesInDeclaredColumns(t *testing.T) {
	for _, strict := range []bool{false, true} {
		f := newFilledTable(t, protocol.IngestionSpec{Epoch: "s", Strict: strict, Schema: declare(t, "ts timestamp(ms, UTC) not null")})
		f.add(`{"ts":1769846400.25,"n":1769846400}`, `{"ts":"2026-01-31T08:00:00Z"}`, `{"ts":1769846400000}`)
		require.Equal(t, []string{`{"ts":"2026-01-31T08:00:00.25Z","n":1769846400}`, `{"ts":"2026-01-31T08:00:00Z","n":null}`}, f.rows())
		require.Len(t, f.failures, 1, "milliseconds are out of range as seconds")
	}
}

func TestKeysThatAreIDsStopMakingColumns(t *testing.T) {
	word := func(i int) string { return strings.Map(func(r rune) rune { return r - '0' + 'a' }, fmt.Sprint(i)) }
	for maxVersions, record := range map[int]func(int) string{
		10:  func(i int) string { return fmt.Sprintf(`{"id":1,"cart":{"item-%d":1}}`, i) },
		11:  func(i int) string { return fmt.Sprintf(`{"id":1,"k%d":1}`, i) },
		3:   func(i int) string { return fmt.Sprintf(`{"id":1,"seen":{"%08x-7b1d-4c55-9e02-a3f1":1}}`, i) },
		102: func(i int) string { return fmt.Sprintf(`{"id":1,"votes":{"%s":1}}`, word(i)) },
	} {
		var records []string
		for i := range 150 {
			records = append(records, record(i))
		}
		records = append(records, `{"country":"NO"}`)
		f := newFilledTable(t, protocol.IngestionSpec{}).trickle(records...)
		require.LessOrEqual(t, len(f.table.Versions), maxVersions, f.columns())
		require.Contains(t, f.columns(), "country string")
		f.requireRebuilds(records)
		if maxVersions == 10 {
			require.Equal(t, []protocol.RestPath{{Path: "cart.item-*", Values: 142}}, f.restPaths)
		}
	}
}

func wideObject(prefix string, keys int, value string) string {
	var members []string
	for i := range keys {
		members = append(members, fmt.Sprintf(`"%s%d":%s`, prefix, i, value))
	}
	return "{" + strings.Join(members, ",") + "}"
}

func TestKeysPastTheLimitsOfASchemaGoToTheRest(t *testing.T) {
	const at = `"2026-01-31T08:00:00Z"`
	within := func(object string) string { return `{"s":` + object + `}` }
	for _, rounds := range [][]string{
		{wideObject("c", 1000, at), wideObject("c", 2000, at), wideObject("c", 2000, `"2026-01-31T08:00:00.000000001Z"`)},
		{wideObject(strings.Repeat("long", 60), 1000, "1")},
		{`{"s":{"a":1}}`, within(wideObject("c", 1000, at)), within(wideObject("c", 2000, at)), within(wideObject("c", 2000, `1`))},
		{within(wideObject("c", 2500, at)), wideObject("k", 500, "[1e30]")},
	} {
		f := newFilledTable(t, protocol.IngestionSpec{})
		var records []string
		for _, record := range rounds {
			together := slices.Repeat([]string{record}, 5) // enough to lift the limits of one record
			f.add(together...)
			records = append(records, together...)
		}
		require.Greater(t, strings.Count(f.columns(), ","), 400)
		require.NotEmpty(t, f.restPaths)
		f.requireRebuilds(records)
	}
}

func TestOneRecordCannotUseUpTheFieldsOfATable(t *testing.T) {
	const first = `{"page":"/","s":{"a":1},"l":[[]]}`
	const columns = "page string, s struct<a int64>, l list<list<null>>, "
	for wide, added := range map[string]string{
		wideObject("f", 201, "1"):                            "",
		wideObject("f", 25, wideObject("g", 100, "1")):       "",
		`{"s":` + wideObject("f", 201, "1") + `}`:            "",
		`{"l":[[` + wideObject("f", 601, "1") + `]]}`:        "",
		`{"n":1,"new":[` + wideObject("f", 5000, "1") + `]}`: "n int64, ",
	} {
		records := []string{first, wide, wide, `{"referrer":"mail"}`}
		f := newFilledTable(t, protocol.IngestionSpec{}).trickle(records...)
		require.Equal(t, columns+added+"_rest string, referrer string", f.columns())
		f.requireRebuilds(records)
	}
	keyed := protocol.IngestionSpec{Options: protocol.Options{PrimaryKey: []string{"f4999"}}}
	require.Equal(t, "f4999 int64 not null, _rest string", newFilledTable(t, keyed).add(wideObject("f", 5000, "1")).columns())
}

func TestWideRecordsGetTheirColumnsInANewTableOrTogether(t *testing.T) {
	wide := wideObject("f", 300, "1")
	require.Equal(t, 300, newFilledTable(t, protocol.IngestionSpec{}).add(wide).table.Newest().Schema.NumFields())
	require.Equal(t, 301, newFilledTable(t, protocol.IngestionSpec{}).add(`{"n":1}`).add(wide, wide).table.Newest().Schema.NumFields())
}

func TestWideRecordsThatComeOneByOneGetTheirColumnsIfTheFieldsRepeat(t *testing.T) {
	f := newFilledTable(t, protocol.IngestionSpec{}).add(`{"n":1}`)
	for _, prefix := range []string{"a", "b", "c"} {
		f.offset++
		f.add(wideObject(prefix, 250, "1"))
	}
	require.Equal(t, "n int64, _rest string", f.columns())
	f.offset++
	f.add(wideObject("b", 250, "1"))
	require.Equal(t, 252, f.table.Newest().Schema.NumFields())
}

func TestColumnsWithoutValuesShareTheirMemory(t *testing.T) {
	f := newFilledTable(t, protocol.IngestionSpec{}).add(wideObject("f", 300, "1"))
	f.add(slices.Repeat([]string{`{"f0":7}`}, 100)...)
	rows := f.batches[1]
	require.Zero(t, rows.Column(0).NullN())
	for _, empty := range rows.Columns()[1:] {
		require.Equal(t, 100, empty.NullN())
		require.Same(t, &rows.Column(1).Data().Buffers()[1].Bytes()[0], &empty.Data().Buffers()[1].Bytes()[0])
	}
}

func TestARecordWithSeveralObjectsHasAllItsRowsOrNone(t *testing.T) {
	f := newFilledTable(t, protocol.IngestionSpec{Schema: declare(t, "id int64 not null")})
	f.add(` [{"id":1}, {"id":2,"v":"a"}]`, "{\"id\":3}\r\n\n{\"id\":4}\n", `[]`, `[{"id":5},{},{}]`, `[{"id":6},7]`, "{\"id\":8}\n{\"id\":", `{"id":9}`)
	require.Equal(t, []string{`{"id":1,"v":null}`, `{"id":2,"v":"a"}`, `{"id":3,"v":null}`, `{"id":4,"v":null}`, `{"id":9,"v":null}`}, f.rows())
	require.Len(t, f.failures, 3)
}

func TestRandomRecordsAreRebuiltFromTheirRows(t *testing.T) {
	for seed := range sweep.Seeds(t, sweep.Count(10, 40)) {
		generator, random := jsontest.NewGenerator(seed), rand.New(rand.NewPCG(seed, 1))
		f := newFilledTable(t, protocol.IngestionSpec{})
		var records []string
		for range 25 {
			start := len(records)
			for range 1 + random.IntN(4) {
				records = append(records, generator.Record(len(records)))
			}
			f.add(records[start:]...)
		}
		f.requireRebuilds(records)
	}
}

func FuzzAnyTwoObjectsAreRebuiltFromTheirRows(f *testing.F) {
	generator := jsontest.NewGenerator(1)
	for i := range 8 {
		f.Add(generator.Record(i), generator.Record(i))
	}
	f.Fuzz(func(t *testing.T, a, b string) {
		table := newFilledTable(t, protocol.IngestionSpec{}).trickle(`{"id":0}`, a, b)
		isRecord := func(text string) bool {
			_, payload := unwrap([]byte(text))
			return isObject([]byte(text)) && json.Valid([]byte(text)) && utf8.ValidString(text) && len(payload) == len(text)
		}
		if isRecord(a) && isRecord(b) {
			table.requireRebuilds([]string{`{"id":0}`, a, b})
		}
	})
}
