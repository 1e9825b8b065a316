package convert

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/format/schema/encode"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// registry has schemas of any format by their ids, and no subjects.
type registry struct {
	schema.Source
	byID map[int32]*schema.Schema
}

func (registry) History(context.Context, string) ([]*schema.Schema, error) { return nil, nil }

func (r registry) ByID(_ context.Context, id int32) (*schema.Schema, error) {
	if r.byID[id] == nil {
		return nil, schema.ErrNotFound
	}
	return r.byID[id], nil
}

// add registers a schema and returns the function that encodes JSON with it.
func (r *registry) add(t testing.TB, format schema.Format, text string, message ...string) func(string) string {
	parsed, err := schema.Parse(schema.Definition{Format: format, Text: text}, nil)
	require.NoError(t, err)
	if r.byID == nil {
		r.byID = map[int32]*schema.Schema{}
	}
	parsed.ID = int32(len(r.byID) + 1)
	r.byID[parsed.ID] = parsed
	encoder, err := encode.New(parsed, strings.Join(message, ""))
	require.NoError(t, err)
	return func(value string) string {
		data, err := encoder.Encode([]byte(value))
		require.NoError(t, err)
		return string(data)
	}
}

// stored is what becomes of records in a new table, by their indexes. Rows and deletes are JSON.
type stored struct {
	rows     map[int32][]string
	deletes  map[int32]string
	failures map[int32]string
	filtered []int32
	key      []string
}

func store(t testing.TB, spec protocol.IngestionSpec, schemas registry, records []Record) stored {
	require.NoError(t, CheckSpec(spec))
	c := New(spec, schemas, 1<<30)
	changes, err := c.Decode(t.Context(), records, c.Declared())
	require.NoError(t, err)
	table, options, err := c.NewTable(t.Context(), records, changes)
	require.NoError(t, err)
	b := &Batch{Failures: changes.Failures, Filtered: changes.Filtered}
	if table != nil {
		fields := table.Fields()
		for i := range fields {
			fields[i].Nullable = !slices.Contains(options.PrimaryKey, fields[i].Name)
		}
		table = arrow.NewSchema(fields, nil)
		changes, err = c.Decode(t.Context(), records, table)
		require.NoError(t, err)
		b, err = c.Assemble(t.Context(), records, changes, table, options.PrimaryKey)
		require.NoError(t, err)
	}
	result := stored{rows: map[int32][]string{}, deletes: map[int32]string{}, failures: map[int32]string{}, filtered: b.Filtered, key: options.PrimaryKey}
	for row, index := range b.Index {
		text := string(arrowtext.AppendJSONRow(nil, b.Rows, row))
		if b.Deleted != nil && b.Deleted[index] {
			result.deletes[index] = text
		} else {
			result.rows[index] = append(result.rows[index], text)
		}
	}
	for _, f := range b.Failures {
		result.failures[f.Index] = f.Err.Error()
	}
	return result
}

// storeValues returns a line for each value: its rows, "filtered", or its error.
func storeValues(t testing.TB, spec protocol.IngestionSpec, schemas registry, values ...string) []string {
	records := make([]Record, len(values))
	for i, value := range values {
		records[i] = Record{Offset: int64(i), Key: fmt.Appendf(nil, `{"id":%d}`, i), Value: []byte(value)}
	}
	result := store(t, spec, schemas, records)
	lines := make([]string, len(values))
	for i := range int32(len(lines)) {
		lines[i] = strings.Join(result.rows[i], " ") + result.failures[i]
		if slices.Contains(result.filtered, i) {
			lines[i] += "filtered"
		}
		if result.deletes[i] != "" {
			lines[i] += " delete " + result.deletes[i]
		}
	}
	return lines
}

func copies(name, path string) []protocol.IngestionColumn {
	return []protocol.IngestionColumn{{Name: name, Path: path}}
}

func TestAnExcludedFieldReachesNoColumnAndNotTheRest(t *testing.T) {
	spec := protocol.IngestionSpec{Exclude: []string{"user.ssn", `"a.b"`, "carts.*.pin", "**.token"}}
	for value, want := range map[string]string{
		`{"user":{"ssn":1,"n":2,"s\u0073n":3}}`:                       `{"user":{"n":2}}`,
		`{"n":1,"user":{"ssn":1}}`:                                    `{"n":1}`,
		`{"user":[{"ssn":1,"n":1},7]}`:                                `{"user":[{"n":1},null],"_rest":"{\"user\":[{\"n\":1},7]}"}`,
		`{"user":"{\"ssn\": 1, \"n\": 2}"}`:                           `{"user":"{\"n\":2}"}`,
		`{"a.b":1,"a":{"b":2}}`:                                       `{"a":{"b":2}}`,
		`{"n":1,"carts":{"1234567":{"pin":1,"n":2}}}`:                 `{"n":1,"_rest":"{\"carts\":{\"1234567\":{\"n\":2}}}"}`,
		"\ufeff" + `{"token":1,"a":[[{"token":2,"n":3}]]}`:            `{"a":[[{"n":3}]]}`,
		`[{"n":1,"token":1}, {"n":2,"token":2}]`:                      `{"n":1} {"n":2}`,
		"{\"n\":1,\"token\":1}\n\n{\"n\":2,\"token\":2}\n":            `{"n":1} {"n":2}`,
		`{"schema":null,"payload":{"n":1},"token":1}`:                 `{"payload":{"n":1}}`,
		"\x00\x00\x00\x00\x09" + `{"n":1,"token":"other id"}`:         `{"n":1}`,
		strings.Repeat(`{"a":`, 300) + "1" + strings.Repeat("}", 300): errTooDeepToExclude.Error(),
	} {
		require.Equal(t, []string{want}, storeValues(t, spec, registry{}, value), value)
	}
}

func TestAnExcludedValueCannotMakeARecordFail(t *testing.T) {
	spec := protocol.IngestionSpec{Exclude: []string{"any"}, Strict: true}
	require.Equal(t, []string{`{"n":1}`, `{"n":2}`}, storeValues(t, spec, registry{}, `{"n":1,"any":{"a":1}}`, `{"n":2,"any":[1,{}]}`))
}

func TestAColumnNeverHidesAFieldOfItsName(t *testing.T) {
	var schemas registry
	avro := schemas.add(t, schema.Avro, `{"type":"record","name":"R","fields":[{"name":"id","type":"long"},
		{"name":"repo","type":{"type":"record","name":"Repo","fields":[{"name":"id","type":"long"}]}}]}`)
	const value = `{"id":1,"repo":{"id":2}}`
	spec := protocol.IngestionSpec{Columns: copies("id", "repo.id")}
	require.Equal(t, slices.Repeat([]string{errOwnField("id").Error()}, 2), storeValues(t, spec, schemas, value, avro(value)))
	spec.Exclude = []string{"id", "repo"}
	require.Equal(t, []string{`{"id":2}`, `{"id":2}`}, storeValues(t, spec, schemas, value, avro(value)))
}

func TestANestedFieldIsTheKeyOfUpsertsAndDeletes(t *testing.T) {
	spec := protocol.IngestionSpec{Columns: copies("repo_id", "repo.id"), Exclude: []string{"repo"}, Options: protocol.Options{PrimaryKey: []string{"repo_id"}}}
	result := store(t, spec, registry{}, recordsOf("", `{"repo":{"id":7},"n":1}`, "7", "", "", `{"n":2}`))
	require.Equal(t, []string{`{"n":1,"repo_id":7}`}, result.rows[0])
	require.Equal(t, `{"n":null,"repo_id":7}`, result.deletes[1])
	require.Contains(t, result.failures[2], "repo_id")
}

func TestAFilterReadsEachJSONValueByItself(t *testing.T) {
	for _, test := range []struct {
		where            string
		matching, others []string
	}{
		{"v > 9", []string{"10", "9.5", "1e3", "18446744073709551615", "9.000000000000000000001"}, []string{"9", "-1", "null"}},
		{"v = 9007199254740993", []string{"9007199254740993"}, []string{"9007199254740992"}},
		{"v >= '2026-01-01'", []string{`"2025-12-31T23:30:00-01:00"`, `"2026-01-01"`}, []string{`"2026-01-01T00:30:00+01:00"`}},
		{"v like '2026%'", []string{`"2026-01-01"`, "20261"}, []string{`"x"`, "true"}},
		{"v in ('a', 'é')", []string{`"a"`, `"\u00e9"`}, []string{"7", `"A"`, `""`, `"2026-01-01"`}},
		{"v is not null", []string{"{}", "[]", "0", `""`}, []string{"null"}},
		{"v.w = 1", []string{`{"w":1}`, `{"w":2,"w":1}`, `"{\"w\":1}"`}, []string{"1", `[{"w":1}]`, `{"W":1}`}},
		{"v", []string{"true"}, []string{"false"}},
	} {
		var values []string
		for _, v := range slices.Concat(test.matching, test.others) {
			values = append(values, `{"n":1,"v":`+v+`}`)
		}
		want := slices.Concat(slices.Repeat([]string{`{"n":1}`}, len(test.matching)), slices.Repeat([]string{"filtered"}, len(test.others)))
		require.Equal(t, want, storeValues(t, protocol.IngestionSpec{Where: test.where, Exclude: []string{"v"}}, registry{}, values...), test.where)
	}
}

func TestAFilterReadsADeclaredColumnAsItsType(t *testing.T) {
	spec := protocol.IngestionSpec{Where: "at >= '1970-01-02' and n > 5", Schema: declare(t, "at timestamp(s), n int64"), Epoch: "s"}
	require.Equal(t, []string{`{"at":"1970-01-02T00:00:00","n":10}`, "filtered"}, storeValues(t, spec, registry{}, `{"at":86400,"n":"10"}`, `{"at":86399,"n":10}`))
}

func TestARecordThatIsLeftOutAddsNoColumnAndOneThatCannotBeTestedIsAnError(t *testing.T) {
	spec := protocol.IngestionSpec{Where: "n > 1"}
	lines := storeValues(t, spec, registry{}, `{"n":2}`, `{"n":1,"other":1}`, `[{"n":1},{"n":3},{"n":4}]`, `[{"n":1}]`, `{"n":"x"}`, `{"n":1,"a":tru}`)
	require.Equal(t, []string{`{"n":2}`, "filtered", `{"n":3} {"n":4}`, "filtered"}, lines[:4])
	require.Contains(t, lines[4], `field "n" is "x", which is not of the type`)
	require.Contains(t, lines[5], "invalid JSON")
}

func TestAFilterReadsIncludedPartsAndRawValues(t *testing.T) {
	spec := protocol.IngestionSpec{Where: "_offset = 1", Include: []string{"offset"}}
	require.Equal(t, []string{"filtered", `{"n":1,"_offset":1}`}, storeValues(t, spec, registry{}, `{"n":0}`, `{"n":1}`))
	require.Equal(t, []int32{0}, store(t, spec, registry{}, recordsOf("k", "", "", `{"n":1}`)).filtered, "a tombstone")
	spec = protocol.IngestionSpec{Where: "value like 'ERROR%'", Format: protocol.FormatRaw, Schema: declare(t, "value string")}
	require.Equal(t, []string{`{"value":"ERROR x"}`, "filtered"}, storeValues(t, spec, registry{}, "ERROR x", `{"n":1}`))
}

func TestADebeziumRowThatStopsMatchingIsDeleted(t *testing.T) {
	event := func(id int, state string) string {
		return fmt.Sprintf(`{"op":"u","source":{},"before":null,"after":{"id":%d,"state":%q}}`, id, state)
	}
	spec := protocol.IngestionSpec{Format: protocol.FormatDebezium, Where: "state = 'open'", Exclude: []string{"state"}}
	lines := storeValues(t, spec, registry{}, event(0, "open"), event(1, "done"), event(2, unavailable))
	require.Equal(t, []string{`{"id":0}`, `filtered delete {"id":1}`}, lines[:2])
	require.Contains(t, lines[2], "lacks the large value of state")
}

func TestMongoDBDocumentsAreReshapedAndFiltered(t *testing.T) {
	var schemas registry
	avro := schemas.add(t, schema.Avro, `{"type":"record","name":"E","fields":[{"name":"op","type":"string"},{"name":"after","type":"string"}]}`)
	event := func(n int) string {
		document, _ := json.Marshal(fmt.Sprintf(`{"_id":"a","user":{"ssn":"secret","n":{"$numberLong":"%d"}}}`, n))
		return `{"op":"c","after":` + string(document) + `}`
	}
	spec := protocol.IngestionSpec{Format: protocol.FormatDebezium, Where: "user.n > 1", Exclude: []string{"user"}, Columns: copies("n", "user.n")}
	require.Equal(t, []string{`{"_id":"0","n":2}`, `{"_id":"1","n":3}`, `filtered delete {"_id":"2","n":null}`},
		storeValues(t, spec, schemas, event(2), avro(event(3)), event(1)))
}

func TestTheTypeIsTheNameOfARecordsSchema(t *testing.T) {
	var schemas registry
	record := func(name string) string {
		return `{"type":"record","name":"` + name + `","namespace":"bank","fields":[{"name":"n","type":"long"}]}`
	}
	const messages = `syntax = "proto3"; package bank; message Opened { int64 n = 1; } message Closed { int64 n = 1; }`
	values := []string{
		schemas.add(t, schema.Avro, record("Deposited"))(`{"n":1}`),
		schemas.add(t, schema.Avro, record("Withdrawn"))(`{"n":1}`),
		schemas.add(t, schema.Protobuf, messages, "Closed")(`{"n":1}`),
		schemas.add(t, schema.JSON, `{"title":"Moved","type":"object"}`)(`{"n":1}`),
		`{"schema":{"type":"struct","name":"Connected","fields":[{"field":"n","type":"int64"}]},"payload":{"n":1}}`,
		`{"n":1}`,
	}
	var want []string
	for _, name := range []string{`"bank.Deposited"`, `"bank.Withdrawn"`, `"bank.Closed"`, `"Moved"`, `"Connected"`, "null"} {
		want = append(want, `{"n":1,"_topic":"t","_type":`+name+`}`)
	}
	spec := protocol.IngestionSpec{Topic: "t", Include: []string{"topic", "type"}}
	require.Equal(t, want, storeValues(t, spec, schemas, values...))

	spec.Where = "_type like '%.Withdrawn'"
	union := schemas.add(t, schema.Avro, "["+record("Deposited")+","+record("Withdrawn")+"]")
	lines := storeValues(t, spec, schemas, union(`{"Deposited":{"n":1}}`), union(`{"Withdrawn":{"n":1}}`))
	require.Equal(t, "filtered", lines[0])
	require.Contains(t, lines[1], `"_type":"bank.Withdrawn"`)
}

func TestTheIncludedTopicJoinsDebeziumsKey(t *testing.T) {
	records := recordsOf(`{"id":0}`, `{"op":"c","source":{},"after":{"id":0}}`, `{"id":0}`, `{"op":"d","source":{},"before":{"id":0}}`, `{"id":0}`, "")
	spec := protocol.IngestionSpec{Topic: "t", Format: protocol.FormatDebezium, Include: []string{"topic"}}
	for _, named := range [][]string{nil, {"_topic", "id"}} {
		spec.Options.PrimaryKey = named
		result := store(t, spec, registry{}, records)
		require.Equal(t, []string{"_topic", "id"}, result.key)
		require.Empty(t, result.failures)
		require.Equal(t, map[int32]string{1: `{"id":0,"_topic":"t"}`, 2: `{"id":0,"_topic":"t"}`}, result.deletes)
	}
}

func TestSettingsThatCannotWorkAreRefused(t *testing.T) {
	for want, spec := range map[string]protocol.IngestionSpec{
		"a name is missing":         {Exclude: []string{"a..b"}},
		"a quote is not closed":     {Exclude: []string{`"a`}},
		`"items[]" in double`:       {Exclude: []string{"items[].id"}},
		"a name must follow":        {Exclude: []string{"a.**"}},
		"part of the table's key":   {Exclude: []string{"**.id"}, Options: protocol.Options{PrimaryKey: []string{"id"}}},
		"marks the deletes":         {Exclude: []string{"__deleted"}},
		"raw has no fields":         {Exclude: []string{"a"}, Format: protocol.FormatRaw},
		"without a wildcard":        {Columns: copies("a", "b.*")},
		"another setting fills":     {Columns: copies("_key", "b.c"), Include: []string{"key"}},
		"the name is reserved":      {Columns: copies("_rest", "b.c")},
		"invalid filter":            {Where: "a ="},
		"the parameter has no":      {Where: "a = ?"},
		"cannot use now()":          {Where: "a > now()"},
		"cannot use list_contains":  {Where: "b or not list_contains(a, 1)"},
		"cannot read the key colum": {Where: "id = 1", KeyColumns: []string{"id"}},
	} {
		require.ErrorContains(t, CheckSpec(spec), want)
	}
	table := declare(t, "id int64, user struct<age int64>").Schema
	check := func(spec protocol.IngestionSpec) error {
		return CheckTable(spec, table, protocol.Options{PrimaryKey: []string{"id"}})
	}
	require.ErrorContains(t, check(protocol.IngestionSpec{Where: "user.Age = 1"}), `has "age", not "Age"`)
	require.ErrorContains(t, check(protocol.IngestionSpec{Where: "user.age = 'x'"}), "expected a number")
	require.ErrorContains(t, check(protocol.IngestionSpec{Exclude: []string{"id"}}), "part of the table's key")
	require.NoError(t, check(protocol.IngestionSpec{Where: "later.field = 1"}))
}

func TestARedactedRecordLosesOnlyItsExcludedFields(t *testing.T) {
	redactor := NewRedactor(protocol.IngestionSpec{Exclude: []string{"user.ssn"}, Format: protocol.FormatDebezium}, nil, registry{})
	for value, want := range map[string]string{
		`{"n": 1}`: `{"n": 1}`, "\x00\x00\x00\x00\x09\x02": "null",
		`{"user":{"ssn":1},}`: "null", `{"user":{"ssn":1},"agent":"Mozil`: "null", "{\"n\":1}\nssn=1": "null",
		"{\"user\":{\"ssn\":1,\"n\":1}}\n{\"user\":{\"ssn\":2}}":                        "{\"user\":{\"n\":1}}\n{}",
		`{"after":"{\"user\":{\"ssn\":1},\"n\":1}","updateDescription":{"user.ssn":1}}`: `{"after":"{\"n\":1}"}`,
	} {
		redacted, changed, err := redactor.Redact(t.Context(), Record{Key: []byte(value), Value: []byte(value)})
		require.NoError(t, err)
		require.Equal(t, []any{want, want, want != value}, []any{string(redacted.Key), string(redacted.Value), changed})
	}
	redacted, _, err := redactor.Redact(t.Context(), Record{Key: []byte("plain key"), Value: []byte("ssn=1")})
	require.NoError(t, err)
	require.Equal(t, Record{Key: []byte("plain key"), Value: []byte("null")}, redacted)
}

func TestAReasonQuotesOnlyWhatTheRedactedRecordHas(t *testing.T) {
	for reason, want := range map[string]string{
		`field "n": "300" is out of range`:     `field "n": "300" is out of range`,
		`field "ssn": "secret" is no number`:   `field "ssn": (redacted) is no number`,
		`invalid JSON: "{\"ssn\":\"secret"...`: `invalid JSON: (redacted)...`,
		`cut short: "secret`:                   `cut short: (redacted)`,
	} {
		require.Equal(t, want, RedactReason(reason, Record{Value: []byte(`{"n":300}`)}))
	}
}

func TestAFilterThatCouldSkipAnUpdateIsRefused(t *testing.T) {
	keyed := protocol.Options{PrimaryKey: []string{"id"}}
	const open = "status = 'open'"
	require.ErrorContains(t, CheckUnmatched(protocol.IngestionSpec{Where: "id > 1 and " + open}, keyed), "outdated row")
	for _, spec := range []protocol.IngestionSpec{{Where: "id > 1"}, {Where: open, SkipUnmatched: true}, {Where: open, Format: protocol.FormatDebezium}} {
		require.NoError(t, CheckUnmatched(spec, keyed))
	}
	for _, options := range []protocol.Options{
		{}, {PrimaryKey: keyed.PrimaryKey, Merge: protocol.MergeFirst}, {PrimaryKey: keyed.PrimaryKey, Aggregates: map[string]string{"n": "sum"}},
	} {
		require.NoError(t, CheckUnmatched(protocol.IngestionSpec{Where: open}, options))
	}
}

// FuzzExclusions compares the removal of a field from text with its removal from decoded JSON.
func FuzzExclusions(f *testing.F) {
	f.Add(`{"a":1,"b":[{"a":2,"c":"\"}"}],"\u0061":{}, "d": {"a": 1}}`)
	f.Add(`[{"a":1}, 2, "{\"a\":1}"]`)
	var hasField func(value any) bool
	hasField = func(value any) bool {
		switch value := value.(type) {
		case map[string]any:
			for name, field := range value {
				if name == "a" || hasField(field) {
					return true
				}
			}
		case []any:
			return slices.ContainsFunc(value, hasField)
		}
		return false
	}
	excluded := exclusions{{anyDepth, {name: "a"}}}
	f.Fuzz(func(t *testing.T, text string) {
		splitRows([]byte(text))
		jsonAt([]byte(text), []string{"b", "a"})
		_, _ = parseSteps(text)
		kept, _, err := excluded.fromJSON([]byte(text), 0)
		var value any
		if err != nil || json.Unmarshal([]byte(text), &value) != nil {
			return
		}
		var after any
		require.NoError(t, json.Unmarshal(kept, &after))
		require.False(t, hasField(after), string(kept))
	})
}

func BenchmarkChoosing(b *testing.B) {
	records := make([]Record, 1000)
	for i := range records {
		records[i].Value = fmt.Appendf(nil, `{"id":%d,"type":"push","at":"2026-01-31T08:00:00Z","repo":{"id":%d,"name":"oars"},"user":{"name":"Ana","email":"ana@example.com"}}`, i, i%50)
	}
	for name, spec := range map[string]protocol.IngestionSpec{
		"nothing": {}, "exclude": {Exclude: []string{"user.email"}}, "column": {Columns: copies("repo_id", "repo.id")}, "where": {Where: "type = 'push' and repo.id >= 0"},
	} {
		b.Run(name, func(b *testing.B) {
			c := New(spec, nil, 1<<30)
			changes, err := c.Decode(b.Context(), records, nil)
			require.NoError(b, err)
			table := changes.Rows[0].Rows.Schema()
			b.ReportAllocs()
			for b.Loop() {
				_, err := c.Decode(b.Context(), records, table)
				require.NoError(b, err)
			}
		})
	}
}

func TestAFilterReadsAFieldThatIgnoreExtraLeavesOut(t *testing.T) {
	events := map[string]string{
		"id int64":   `{"op":"c","source":{},"after":{"id":%d,"state":"%s"}}`,
		"_id string": `{"op":"c","after":"{\"_id\":\"%d\",\"state\":\"%s\"}"}`,
	}
	for columns, event := range events {
		for _, excluded := range [][]string{nil, {"state"}} {
			spec := protocol.IngestionSpec{
				Format: protocol.FormatDebezium, Where: "state = 'open'", IgnoreExtra: true, Exclude: excluded, Schema: declare(t, columns),
			}
			lines := storeValues(t, spec, registry{}, fmt.Sprintf(event, 0, "open"), fmt.Sprintf(event, 1, "done"))
			require.Regexp(t, `^\{"_?id":"?0"?\}$`, lines[0], "%s %v", columns, excluded)
			require.Regexp(t, `^filtered delete \{"_?id":"?1"?\}$`, lines[1])
		}
	}
}
