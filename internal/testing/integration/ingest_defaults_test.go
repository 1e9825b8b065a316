package integration

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/bufbuild/protocompile"
	"github.com/stretchr/testify/require"
	"github.com/twmb/avro"
	"github.com/twmb/franz-go/pkg/kgo"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// fieldKind is a type in both formats. Protobuf has no defaults of its own.
type fieldKind struct {
	avro, avroDefault, protobuf string
	values                      []any
}

var fieldKinds = []fieldKind{
	{`"int"`, "7", "int32", []any{0, 1, -5}},
	{`"string"`, `"USD"`, "string", []any{"", "EUR"}},
	{`"string"`, `""`, "optional string", []any{"", "x"}},
	{`"boolean"`, "true", "bool", []any{true, false}},
	{`"double"`, "0.5", "double", []any{0.0, 2.25}},
	{`["string","null"]`, `"none"`, "optional string", []any{nil, "y"}},
	{`["null","int"]`, "null", "optional int32", []any{nil, 3}},
	{`{"type":"array","items":"int"}`, "[1,2]", "repeated int32", []any{[]any{}, []any{4}}},
	{`{"type":"map","values":"string"}`, `{"k":"v"}`, "map<string, string>", []any{map[string]any{}, map[string]any{"a": "b"}}},
}

// otherDefaults has what a later version can make of a default.
var otherDefaults = map[string]string{"7": "8", `"USD"`: `"NOK"`, `"NOK"`: `"SEK"`, "true": "false", `"none"`: `"some"`, "[1,2]": "[3]"}

// historyField is named after its number, which no other field of the history has.
type historyField struct {
	fieldKind
	number int
}

func (f historyField) name() string { return fmt.Sprint("f", f.number) }

// schemaVersion has the fields that come and go in the record, in its struct "one", and in the elements of its list "many".
type schemaVersion [3][]historyField

// next adds fields, widens some and drops some.
func (v schemaVersion) next(random *rand.Rand, lastNumber *int) schemaVersion {
	for place := range v {
		v[place] = slices.DeleteFunc(slices.Clone(v[place]), func(historyField) bool { return random.IntN(8) == 0 })
		for i, f := range v[place] {
			if f.protobuf == "int32" && random.IntN(2) == 0 {
				v[place][i].fieldKind = fieldKind{`"long"`, f.avroDefault, "int64", []any{0, 1 << 40}}
			}
		}
		for range random.IntN(4) {
			*lastNumber++
			v[place] = append(v[place], historyField{fieldKinds[random.IntN(len(fieldKinds))], *lastNumber})
		}
	}
	return v
}

// withDefaults returns v with the default that a function gives each field.
func (v schemaVersion) withDefaults(choose func(historyField) string) schemaVersion {
	for place := range v {
		v[place] = slices.Clone(v[place])
		for i, f := range v[place] {
			v[place][i].avroDefault = choose(f)
		}
	}
	return v
}

func (v schemaVersion) value(random *rand.Rand, id int) map[string]any {
	of := func(place int) map[string]any {
		values := map[string]any{"id": id}
		for _, f := range v[place] {
			values[f.name()] = f.values[random.IntN(len(f.values))]
		}
		return values
	}
	record := of(0)
	record["one"] = of(1)
	record["many"] = []any{of(2), of(2)}[:random.IntN(3)]
	return record
}

// library is a standard implementation of a format. read returns what JSON would have.
type library struct {
	format string
	text   func(schemaVersion) string
	write  func(t *testing.T, schema string, value map[string]any) []byte
	read   func(t *testing.T, writer, reader string, data []byte) any
}

var avroLibrary = library{
	format: "AVRO",
	text: func(v schemaVersion) string {
		record := func(place int, more string) string {
			fields := `{"name":"id","type":"int"}` + more
			for _, f := range v[place] {
				fields += fmt.Sprintf(`,{"name":%q,"type":%s,"default":%s}`, f.name(), f.avro, f.avroDefault)
			}
			return fmt.Sprintf(`{"type":"record","name":"R%d","fields":[%s]}`, place, fields)
		}
		return record(0, `,{"name":"one","type":`+record(1, "")+`},{"name":"many","type":{"type":"array","items":`+record(2, "")+`}}`)
	},
	write: func(t *testing.T, schema string, value map[string]any) []byte {
		data, err := avro.MustParse(schema).Encode(value)
		require.NoError(t, err)
		return data
	},
	read: func(t *testing.T, writer, reader string, data []byte) (value any) {
		resolved, err := avro.Resolve(avro.MustParse(writer), avro.MustParse(reader))
		require.NoError(t, err)
		_, err = resolved.Decode(data, &value)
		require.NoError(t, err)
		return value
	},
}

var protobufLibrary = library{
	format: "PROTOBUF",
	text: func(v schemaVersion) string {
		message := func(place int, more string) string {
			fields := "int32 id = 1; " + more
			for _, f := range v[place] {
				fields += fmt.Sprintf("%s %s = %d; ", f.protobuf, f.name(), f.number)
			}
			return fmt.Sprintf("message R%d { %s} ", place, fields)
		}
		return `syntax = "proto3"; ` + message(0, "R1 one = 2; repeated R2 many = 3; ") + message(1, "") + message(2, "")
	},
	write: func(t *testing.T, schema string, value map[string]any) []byte {
		message := emptyMessage(t, schema)
		text, err := json.Marshal(value)
		require.NoError(t, err)
		require.NoError(t, protojson.Unmarshal(text, message))
		data, err := proto.Marshal(message)
		require.NoError(t, err)
		return append([]byte{0}, data...) // the index of the first message
	},
	read: func(t *testing.T, _, reader string, data []byte) any {
		message := emptyMessage(t, reader)
		require.NoError(t, proto.Unmarshal(data[1:], message))
		return plainValue(protoreflect.ValueOfMessage(message))
	},
}

func emptyMessage(t *testing.T, schema string) *dynamicpb.Message {
	sources := protocompile.SourceAccessorFromMap(map[string]string{"r.proto": schema})
	files, err := (&protocompile.Compiler{Resolver: &protocompile.SourceResolver{Accessor: sources}}).Compile(t.Context(), "r.proto")
	require.NoError(t, err)
	return dynamicpb.NewMessage(files[0].Messages().Get(0))
}

func plainValue(v protoreflect.Value) any {
	members := map[string]any{}
	switch v := v.Interface().(type) {
	case protoreflect.Message:
		for i := range v.Descriptor().Fields().Len() {
			f := v.Descriptor().Fields().Get(i)
			members[string(f.Name())] = nil
			if v.Has(f) || !f.HasPresence() {
				members[string(f.Name())] = plainValue(v.Get(f))
			}
		}
	case protoreflect.Map:
		for key, item := range v.Range {
			members[key.String()] = plainValue(item)
		}
	case protoreflect.List:
		items := []any{}
		for i := range v.Len() {
			items = append(items, plainValue(v.Get(i)))
		}
		return items
	default:
		return v
	}
	return members
}

// withoutDropped leaves out of a row the fields that the newest version lacks, whose values a table keeps.
func withoutDropped(row any, newest schemaVersion) {
	switch row := row.(type) {
	case map[string]any:
		for name, value := range row {
			isKept := slices.ContainsFunc(slices.Concat(newest[:]...), func(f historyField) bool { return f.name() == name })
			if strings.HasPrefix(name, "f") && !isKept {
				delete(row, name)
			}
			withoutDropped(value, newest)
		}
	case []any:
		for _, item := range row {
			withoutDropped(item, newest)
		}
	}
}

// sentRecord is a record of a schema's history.
type sentRecord struct {
	id             int
	schema, prefix string
	data           []byte
}

func TestIngest_AHistoryOfSchemasGivesTheRowsThatTheNewestOneReads(t *testing.T) {
	for i := range 18 {
		l := []library{avroLibrary, protobufLibrary, avroLibrary}[i%3]
		changesDefaults := i%3 == 2
		isKeyed := i%2 == 1
		t.Run(fmt.Sprint(l.format, i), func(t *testing.T) {
			seed := sweep.Seed(t)
			simulation.Run(t, func(t *testing.T) {
				checkSchemaHistory(t, l, isKeyed, changesDefaults, rand.New(rand.NewPCG(seed, uint64(i))))
			})
		})
	}
}

func checkSchemaHistory(t *testing.T, l library, isKeyed, changesDefaults bool, random *rand.Rand) {
	r := newIngestRig(t, 2)
	var spec protocol.IngestionSpec
	if isKeyed {
		spec.Options.PrimaryKey = []string{"id"}
	}
	r.create(spec)
	var versions []schemaVersion
	var prefixes []string
	var sent []sentRecord
	send := func(record sentRecord) {
		if isKeyed {
			sent = slices.DeleteFunc(sent, func(other sentRecord) bool { return other.id == record.id })
		}
		sent = append(sent, record)
		produced := &kgo.Record{Topic: "t", Partition: int32(record.id % 2), Value: append([]byte(record.prefix), record.data...)}
		require.NoError(t, r.kafka.ProduceSync(r.ctx, produced).FirstErr())
	}
	sendNew := func(version int) {
		record := sentRecord{id: 1 + random.IntN(20), schema: l.text(versions[version]), prefix: prefixes[version]}
		record.data = l.write(t, record.schema, versions[version].value(random, record.id))
		send(record)
	}
	var newest schemaVersion
	compare := func() {
		for r.awaitsDefault() {
			require.True(t, changesDefaults)
			r.rebuild(protocol.RebuildIngestion{}, "{}", protocol.RebuildDone)
		}
		require.Zero(t, r.caughtUp().Errors)
		require.Empty(t, r.warnings())
		var want, got []string
		for _, record := range sent {
			text, err := json.Marshal(l.read(t, record.schema, l.text(newest), record.data))
			require.NoError(t, err)
			want = append(want, string(text))
		}
		for _, line := range r.jsonRows() {
			var row any
			require.NoError(t, json.Unmarshal([]byte(line), &row))
			withoutDropped(row, newest)
			text, err := json.Marshal(row)
			require.NoError(t, err)
			got = append(got, string(text))
		}
		require.ElementsMatch(t, want, got, l.text(newest))
	}
	for lastNumber := 9; len(versions) < 5; {
		newest = newest.next(random, &lastNumber)
		if changesDefaults {
			newest = newest.withDefaults(func(f historyField) string {
				return cmp.Or([]string{"", otherDefaults[f.avroDefault]}[random.IntN(2)], f.avroDefault)
			})
		}
		versions = append(versions, newest)
		prefixes = append(prefixes, r.registerSchema("t-value", l.format, l.text(newest)))
		for range 3 {
			sendNew(random.IntN(len(versions)))
			sendNew(len(versions) - 1)
			send(sent[random.IntN(len(sent))])
		}
		if random.IntN(2) == 0 {
			compare()
		}
	}
	compare()
	r.rebuild(protocol.RebuildIngestion{}, "{}", protocol.RebuildDone)
	compare()
	require.Empty(t, r.warnings())
}

// awaitsDefault waits until the ingestion has caught up or stopped, and reports whether it has found a changed default.
func (r *ingestRig) awaitsDefault() bool {
	r.t.Helper()
	i := r.await(func(i *protocol.Ingestion) bool {
		return i.Lag == 0 || strings.Contains(i.Reason, "has changed the default")
	})
	return strings.Contains(i.Warning, "another default")
}

const idAndTotal = `{"name":"id","type":"long"},{"name":"total","type":"long"}`

func TestIngest_AFilterAndACopySeeTheDefaultThatTheTableHas(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		withCurrency := func(currency string) string {
			return r.register("t-value", idAndTotal+`,{"name":"currency","type":"string","default":"`+currency+`"}`)
		}
		first, second := r.register("t-value", idAndTotal), withCurrency("USD")
		r.produce(0, first+"\x02\x02", second+"\x04\x04\x06EUR")
		r.create(protocol.IngestionSpec{Where: "currency = 'USD'", Columns: []protocol.IngestionColumn{{Name: "copy", Path: "currency"}}})
		r.caughtUp()
		r.produce(0, withCurrency("NOK")+"\x06\x06\x06USD")
		r.restartWorker()
		r.produce(0, first+"\x08\x08")
		require.True(t, r.awaitsDefault())
		r.must(r.tables.AcceptIngestion(r.ctx, "i"))
		r.caughtUp()
		require.Equal(t, []string{
			`{"id":1,"total":1,"currency":"USD","copy":"USD"}`, `{"id":3,"total":3,"currency":"USD","copy":"USD"}`, `{"id":4,"total":4,"currency":"USD","copy":"USD"}`,
		}, r.jsonRows())
	})
}

// changeDefault stores a record without a currency and one with it, calls a function, and then changes the default from USD to NOK.
func (r *ingestRig) changeDefault(before func()) (first string) {
	const fields = idAndTotal + `,{"name":"secret","type":"string"}`
	withCurrency := func(currency string) string {
		return r.register("t-value", fields+`,{"name":"currency","type":"string","default":"`+currency+`"}`)
	}
	first = r.register("t-value", fields)
	r.produce(0, first+"\x02\x02\x02a", withCurrency("USD")+"\x04\x04\x02b\x06USD")
	r.create(protocol.IngestionSpec{Options: protocol.Options{Buckets: 1}})
	require.Empty(r.t, r.warnings())
	before()
	r.produce(0, withCurrency("NOK")+"\x06\x06\x02c\x06EUR")
	r.stopped(protocol.IngestionFailing, `has changed the default of "currency"`)
	return first
}

func TestIngest_ARebuildGivesAChangedDefaultOnlyToTheRowsWhoseRecordsLackTheField(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		t.Run(fmt.Sprint("restarts ", restarts), func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				r := newIngestRig(t, 1)
				first := r.changeDefault(func() {
					r.must(r.tables.AlterTable(r.ctx, "rows", protocol.Alteration{Drop: []string{"secret"}, Rename: map[string]string{"total": "sum"}}))
				})
				if restarts {
					r.Stop()
					r.start()
				}
				r.rebuild(protocol.RebuildIngestion{}, "{}", protocol.RebuildDone)
				r.produce(0, first+"\x08\x08\x02d")
				require.Empty(t, r.warnings())
				require.Equal(t, []string{
					`{"id":1,"sum":1,"currency":"NOK"}`, `{"id":2,"sum":2,"currency":"USD"}`, `{"id":3,"sum":3,"currency":"EUR"}`, `{"id":4,"sum":4,"currency":"NOK"}`,
				}, r.jsonRows())
				rows := r.jsonRows()
				r.rebuild(protocol.RebuildIngestion{AllowLoss: true}, "{}", protocol.RebuildDone)
				require.Equal(t, rows, r.jsonRows(), "the rename and the drop outlast every rebuild")
			})
		})
	}
}

func TestIngest_GoesOnWithTheFormerDefaultOnceThatIsAccepted(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		first := r.changeDefault(func() {})
		r.must(r.tables.AcceptIngestion(r.ctx, "i"))
		r.produce(0, first+"\x08\x08\x02d")
		require.Empty(t, r.warnings())
		require.Equal(t, []string{`{"currency":"USD"}`, `{"currency":"USD"}`, `{"currency":"EUR"}`, `{"currency":"USD"}`}, r.read("rows", "currency"))

		third := r.register("t-value", idAndTotal+`,{"name":"secret","type":"string"},{"name":"currency","type":"string","default":"SEK"}`)
		r.produce(0, third+"\x0a\x0a\x02e\x06EUR")
		r.stopped(protocol.IngestionFailing, `has changed the default of "currency"`)
		r.must(r.tables.AcceptIngestion(r.ctx, "i"))
		r.awaitCounts(5, 0)
	})
}

func TestIngest_WaitsAtAChangedDefaultThatItsColumnNeverHad(t *testing.T) {
	for _, isDeclared := range []bool{false, true} {
		t.Run(fmt.Sprint("declared ", isDeclared), func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				r := newIngestRig(t, 1)
				var spec protocol.IngestionSpec
				if isDeclared {
					spec.Schema = columns(t, "id int64, total int64, currency string")
				} else {
					r.must(r.tables.CreateTable(r.ctx, "rows", columns(t, "id int64, total int64, currency string").Schema, protocol.Options{}))
				}
				first := r.register("t-value", idAndTotal)
				for _, currency := range []string{"USD", "NOK"} {
					r.register("t-value", idAndTotal+`,{"name":"currency","type":"string","default":"`+currency+`"}`)
				}
				r.create(spec)
				r.produce(0, first+"\x02\x02")
				r.stopped(protocol.IngestionFailing, `has changed the default of "currency"`)
				r.rebuild(protocol.RebuildIngestion{}, "{}", protocol.RebuildDone)
				require.Empty(t, r.warnings())
				require.Equal(t, []string{`{"id":1,"total":1,"currency":"NOK"}`}, r.jsonRows())
			})
		})
	}
}

func TestIngest_StopsAtANewFieldWhoseDefaultIsTooLarge(t *testing.T) {
	for _, size := range []int{arrowcast.MaxDefaultBytes - 2, arrowcast.MaxDefaultBytes - 1, 70_000} { // without its quotes
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				r := newIngestRig(t, 1)
				r.create(protocol.IngestionSpec{})
				r.produce(0, r.register("t-value", idAndTotal)+"\x02\x02")
				r.caughtUp()
				want := `"` + strings.Repeat("x", size) + `"`
				r.produce(0, r.register("t-value", idAndTotal+`,{"name":"note","type":"string","default":`+want+`}`)+"\x04\x04\x02y")
				if len(want) > arrowcast.MaxDefaultBytes {
					r.await(func(i *protocol.Ingestion) bool {
						return strings.Contains(i.Reason, `the new field "note" has a default`)
					})
					r.must(r.tables.AlterTable(r.ctx, "rows", protocol.Alteration{Add: columns(t, "note string")}))
					want = "null"
				}
				r.awaitCounts(2, 0)
				require.Equal(t, []string{`{"id":1,"total":1,"note":` + want + `}`, `{"id":2,"total":2,"note":"y"}`}, r.jsonRows())
			})
		})
	}
}

func TestIngest_StopsAtANewColumnWhoseDefaultCannotBeConverted(t *testing.T) {
	for name, test := range map[string]struct{ schema, value string }{
		"not of its type":    {`"type":"int32","default":"many"`, "2"},
		"no time of its day": {`"type":"string","name":"io.debezium.time.ZonedTimestamp","default":"soon"`, `"2026-01-31T08:00:00Z"`},
	} {
		t.Run(name, func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				r := newIngestRig(t, 1)
				r.create(protocol.IngestionSpec{Format: protocol.FormatDebezium, Options: protocol.Options{Buckets: 1}})
				c := r.connector()
				c.keyType, c.fields = "int32", `{"field":"n","type":"int32","optional":true,"default":null}`
				c.event("c", `"id":1`, `"n":1`)
				c.stored()
				c.fields += `,{"field":"added",` + test.schema + `}`
				c.event("c", `"id":2`, `"n":2,"added":`+test.value)
				c.send()
				r.stopped(protocol.IngestionFailing, `the new field "added" has a default`)
			})
		})
	}
}

func TestIngest_WaitsWhenAFieldGainsADefaultLater(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(protocol.IngestionSpec{})
		first := r.register("t-value", idAndTotal)
		r.produce(0, first+"\x02\x02", r.register("t-value", idAndTotal+`,{"name":"n","type":["null","int"],"default":null}`)+"\x04\x04\x00")
		r.caughtUp()
		r.produce(0, r.register("t-value", idAndTotal+`,{"name":"n","type":["int","null"],"default":7}`)+"\x06\x06\x00\x02")
		r.stopped(protocol.IngestionFailing, `has changed the default of "n"`)
		r.rebuild(protocol.RebuildIngestion{}, "{}", protocol.RebuildDone)
		r.produce(0, first+"\x08\x08")
		require.Empty(t, r.warnings())
		require.Equal(t, []string{
			`{"id":1,"total":1,"n":7}`, `{"id":2,"total":2,"n":null}`, `{"id":3,"total":3,"n":1}`, `{"id":4,"total":4,"n":7}`,
		}, r.jsonRows())
	})
}

func TestIngest_ExcludesARenamedColumnByItsNewName(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(protocol.IngestionSpec{})
		r.produce(0, `{"id":1,"pw":"a"}`)
		r.caughtUp()
		r.must(r.tables.AlterTable(r.ctx, "rows", protocol.Alteration{Rename: map[string]string{"pw": "secret"}}))
		require.NoError(t, r.alter(`{"exclude":["secret"]}`))
		r.produce(0, `{"id":2,"pw":"b"}`)
		r.caughtUp()
		require.Equal(t, []string{`{"id":1,"secret":"a"}`, `{"id":2,"secret":null}`}, r.read("rows", "id", "secret"))
	})
}

func TestIngest_ReadsWarnOfANewColumnThatTheSourceMayHaveComputed(t *testing.T) {
	for name, test := range map[string]struct {
		schema, value, older string
		warns                bool
	}{
		"constant":    {`"type":"int32","default":7`, "2", "7", false},
		"zero":        {`"type":"int32","default":0`, "0", "0", false},
		"serial":      {`"type":"int32","default":0`, "2", "0", true},
		"optional":    {`"type":"int32","optional":true`, "2", "null", false},
		"not null":    {`"type":"int32","optional":false,"default":7`, "2", "7", false},
		"random text": {`"type":"string","default":""`, `"x"`, `""`, true},
	} {
		t.Run(name, func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				r := newIngestRig(t, 1)
				r.create(protocol.IngestionSpec{Format: protocol.FormatDebezium, Options: protocol.Options{Buckets: 1}})
				c := r.connector()
				c.keyType, c.fields = "int32", `{"field":"n","type":"int32","default":0}`
				c.event("c", `"id":1`, `"n":1`)
				c.stored()
				c.fields += `,{"field":"added",` + test.schema + `}`
				c.event("c", `"id":2`, `"n":2,"added":`+test.value)
				c.stored()
				require.Contains(t, r.jsonRows(), `{"id":1,"n":1,"added":`+test.older+`}`)
				if test.warns {
					r.acceptCaveat("serial or computed")
				}
				require.Empty(t, r.warnings())
			})
		})
	}
}

// addAtTheSource sends an event, and another after a migration has added a column.
func (r *ingestRig) addAtTheSource(spec protocol.IngestionSpec, schema string, isBacklog bool) {
	spec.Format, spec.Options.Buckets = protocol.FormatDebezium, 1
	c := r.connector()
	c.keyType, c.fields = "int32", `{"field":"n","type":"int32"}`
	c.event("c", `"id":1`, `"n":1`)
	if !isBacklog {
		r.create(spec)
		c.stored()
	}
	c.fields += `,{"field":"added",` + schema + `}`
	c.event("c", `"id":2`, `"n":2,"added":2`)
	c.event("c", `"id":3`, `"n":3,"added":3`)
	c.send()
	if isBacklog {
		r.create(spec)
	}
}

func TestIngest_WaitsAtANewColumnWhoseOlderValuesNoEventHas(t *testing.T) {
	for name, test := range map[string]struct{ schema, column string }{
		"serial":   {`"type":"int32","default":0,"parameters":{"__debezium.source.column.type":"SERIAL"}`, "added int32"},
		"now":      {`"type":"int64","name":"io.debezium.time.MicroTimestamp","default":0`, "added timestamp(us)"},
		"identity": {`"type":"int32","optional":false`, "added int32"},
	} {
		for _, isBacklog := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " backlog ", isBacklog), func(t *testing.T) {
				simulation.Run(t, func(t *testing.T) {
					r := newIngestRig(t, 1)
					r.addAtTheSource(protocol.IngestionSpec{}, test.schema, isBacklog)
					r.stopped(protocol.IngestionFailing, "--add '"+test.column+"'")
					r.must(r.tables.AlterTable(r.ctx, "rows", protocol.Alteration{Add: columns(t, test.column)}))
					r.awaitCounts(3, 0)
					require.Contains(t, r.jsonRows(), `{"id":1,"n":1,"added":null}`)
					r.acceptCaveat("serial or computed")
					require.Empty(t, r.warnings())
				})
			})
		}
	}
}

// Django adds a column with a default, and drops that before any event shows it.
func TestIngest_OlderRowsGetTheDefaultThatAPersonGivesTheSourcesNewColumn(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.addAtTheSource(protocol.IngestionSpec{}, `"type":"int32","optional":false`, false)
		r.stopped(protocol.IngestionFailing, `the source gained ["added"]`)
		added := arrowcast.WithDefault(columns(t, "added int32").Field(0), arrowcast.Default{JSON: "7"})
		r.must(r.tables.AlterTable(r.ctx, "rows", protocol.Alteration{Add: protocol.Schema{Schema: arrow.NewSchema([]arrow.Field{added}, nil)}}))
		r.awaitCounts(3, 0)
		want := []string{`{"id":1,"n":1,"added":7}`, `{"id":2,"n":2,"added":2}`, `{"id":3,"n":3,"added":3}`}
		require.Equal(t, want, r.jsonRows())
		require.Empty(t, r.warnings())
		r.rebuild(protocol.RebuildIngestion{}, "{}", protocol.RebuildDone)
		require.Equal(t, want, r.jsonRows())
		require.Empty(t, r.warnings())
	})
}

func TestIngest_ARebuildIsRefusedWhileAColumnHasAnotherDefaultThanItsOlderRows(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.addAtTheSource(protocol.IngestionSpec{}, `"type":"int32","optional":false`, false)
		r.stopped(protocol.IngestionFailing, `the source gained ["added"]`)
		withDefault := func(text string) protocol.Schema {
			f := arrowcast.WithDefault(columns(t, "added int32").Field(0), arrowcast.Default{JSON: text})
			return protocol.Schema{Schema: arrow.NewSchema([]arrow.Field{f}, nil)}
		}
		r.must(r.tables.AlterTable(r.ctx, "rows", protocol.Alteration{Add: withDefault("7")}))
		r.awaitCounts(3, 0)
		for _, later := range []string{"8", ""} {
			r.must(r.tables.AlterTable(r.ctx, "rows", protocol.Alteration{Widen: withDefault(later)}))
			_, err := r.startRebuild(protocol.RebuildIngestion{}, "{}")
			require.ErrorContains(t, err, `the default of column "added" was 7 at first`)
		}
		r.must(r.tables.AlterTable(r.ctx, "rows", protocol.Alteration{Widen: withDefault("7")}))
		r.rebuild(protocol.RebuildIngestion{}, "{}", protocol.RebuildDone)
		require.Contains(t, r.jsonRows(), `{"id":1,"n":1,"added":7}`)

		r.reshape(protocol.Reshape{}) // a copy of an unchanged default hinders nothing
		r.rebuild(protocol.RebuildIngestion{}, "{}", protocol.RebuildDone)
		r.must(r.tables.AlterTable(r.ctx, "rows", protocol.Alteration{Widen: withDefault("8")}))
		requireRefusalAfter := func(shape protocol.Reshape) {
			r.reshape(shape)
			_, err := r.startRebuild(protocol.RebuildIngestion{}, "{}")
			require.ErrorContains(t, err, `the default of column "added" was 7 at first`)
		}
		requireRefusalAfter(protocol.Reshape{})
		requireRefusalAfter(protocol.Reshape{PrimaryKey: []string{"id"}})
		r.must(r.tables.AlterTable(r.ctx, "rows", protocol.Alteration{Widen: withDefault("7")}))
		r.rebuild(protocol.RebuildIngestion{}, "{}", protocol.RebuildDone)
		requireRefusalAfter(protocol.Reshape{Types: withDefault("9")})
		require.Contains(t, r.jsonRows(), `{"id":1,"n":1,"added":7}`)
	})
}

func TestIngest_StillWaitsAtANewColumnAfterARebuild(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.addAtTheSource(protocol.IngestionSpec{}, `"type":"int32","optional":false`, false)
		r.stopped(protocol.IngestionFailing, `the source gained ["added"]`)
		r.rebuild(protocol.RebuildIngestion{}, "{}", protocol.RebuildDone)
		r.stopped(protocol.IngestionFailing, `offset 1: the source gained ["added"]`)
		require.NotContains(t, r.columnTypes(), "added")
	})
}

func TestIngest_ARebuildStopsAtAColumnThatWasExcludedAndWhoseOlderValuesNoEventHas(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.addAtTheSource(protocol.IngestionSpec{Exclude: []string{"added"}}, `"type":"int32","optional":false`, false)
		r.awaitCounts(3, 0)
		stopped := r.rebuild(protocol.RebuildIngestion{}, `{"exclude":[]}`, protocol.RebuildStopped)
		require.Contains(t, fmt.Sprint(stopped.Findings), "tidemark table alter default.rows --add 'added int32'")

		r.must(r.tables.AlterTable(r.ctx, "rows", protocol.Alteration{Add: columns(t, "added int32")}))
		r.rebuild(protocol.RebuildIngestion{}, `{"exclude":[]}`, protocol.RebuildDone)
		require.Contains(t, r.jsonRows(), `{"id":2,"n":2,"added":2}`)
	})
}

func TestIngest_ARebuildFollowsAColumnThatTheSourceAddedAndThenRenamed(t *testing.T) {
	for _, optional := range []string{"true", "false"} {
		t.Run("optional "+optional, func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				r := newIngestRig(t, 1)
				r.addAtTheSource(protocol.IngestionSpec{}, `"type":"int32","optional":`+optional, false)
				if optional == "false" {
					r.stopped(protocol.IngestionFailing, `the source gained ["added"]`)
					r.must(r.tables.AlterTable(r.ctx, "rows", protocol.Alteration{Add: columns(t, "added int32")}))
				}
				r.awaitCounts(3, 0)
				c := r.connector()
				c.keyType, c.fields = "int32", `{"field":"n","type":"int32"},{"field":"renamed","type":"int32","optional":`+optional+`}`
				c.event("c", `"id":4`, `"n":4,"renamed":4`)
				c.send()
				r.stopped(protocol.IngestionFailing, `the source lost ["added"]`)
				r.must(r.tables.AlterTable(r.ctx, "rows", protocol.Alteration{Rename: map[string]string{"added": "renamed"}}))
				r.awaitCounts(4, 0)
				want := r.jsonRows()
				require.Contains(t, want, `{"id":2,"n":2,"renamed":2}`)
				r.rebuild(protocol.RebuildIngestion{}, "{}", protocol.RebuildDone)
				require.Equal(t, want, r.jsonRows())
			})
		})
	}
}

func TestIngest_AReplayThatCreatesTheTableLeavesOutAColumnWhoseOlderValuesNoEventHas(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.addAtTheSource(protocol.IngestionSpec{Where: "n = 'text'"}, `"type":"int32","optional":false`, true)
		r.awaitCounts(0, 3)
		require.NoError(t, r.alter(`{"where":""}`))
		require.Equal(t, protocol.IngestionReplay{Moved: 1, Kept: 2}, r.replay())
		require.Equal(t, []string{`{"id":1,"n":1}`}, r.jsonRows())
	})
}

func TestIngest_AReplayDoesNotAddAColumnWhoseOlderValuesNoEventHas(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.addAtTheSource(protocol.IngestionSpec{}, `"type":"int32","optional":false`, false)
		for _, offset := range []string{"1", "2"} {
			r.stopped(protocol.IngestionFailing, "offset "+offset+": the source gained")
			r.resume(protocol.ResumeIngestion{Skip: true})
		}
		r.awaitCounts(1, 2)
		require.Equal(t, protocol.IngestionReplay{Kept: 2}, r.replay())
		require.NotContains(t, r.columnTypes(), "added")
	})
}

func TestIngest_WaitsAtANewColumnInABacklogWhoseFirstPartitionHasOnlyNewerEvents(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 2)
		c := r.connector()
		c.keyType, c.fields, c.partition = "int32", `{"field":"n","type":"int32"}`, 1
		c.event("c", `"id":1`, `"n":1`)
		c.fields += `,{"field":"added","type":"int32","optional":false}`
		c.partition = 0
		c.event("c", `"id":2`, `"n":2,"added":2`)
		c.send()
		r.create(debezium)
		r.stopped(protocol.IngestionFailing, `storing partition 0: offset 0: the source gained ["added"]`)
	})
}

func TestIngest_WaitsAtANewColumnAlsoIfTheFilterSkipsItsFirstEvent(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.addAtTheSource(protocol.IngestionSpec{Where: "n <> 2"}, `"type":"int32","optional":false`, false)
		r.stopped(protocol.IngestionFailing, `offset 2: the source gained ["added"]`)
	})
}

func TestIngest_ANewIngestionWaitsAtSuchAColumnOnlyIfItsTableHasRows(t *testing.T) {
	for _, hasRows := range []bool{false, true} {
		t.Run(fmt.Sprint("has rows ", hasRows), func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				r := newIngestRig(t, 1)
				options := protocol.Options{PrimaryKey: []string{"id"}, Buckets: 1, AddColumns: true}
				r.must(r.tables.CreateTable(r.ctx, "rows", columns(t, "id int32 not null").Schema, options))
				if hasRows {
					w, err := r.tables.NewWriter(r.ctx, "rows", tableclient.WriterOptions{})
					require.NoError(t, err)
					require.NoError(t, w.Write(arrowtest.Rows(t, arrowtest.Schema("id int32"), "[1]")))
					require.NoError(t, w.Close())
				}
				r.create(protocol.IngestionSpec{Format: protocol.FormatDebezium})
				c := r.connector()
				c.keyType, c.fields = "int32", `{"field":"added","type":"int32","optional":false}`
				c.event("c", `"id":2`, `"added":2`)
				c.send()
				if hasRows {
					r.stopped(protocol.IngestionFailing, `the source gained ["added"]`)
				} else {
					r.awaitCounts(1, 0)
				}
			})
		})
	}
}

func TestIngest_DoesNotWaitForANewColumnThatItLeavesOut(t *testing.T) {
	for name, spec := range map[string]protocol.IngestionSpec{"excluded": {Exclude: []string{"added"}}, "extra": {IgnoreExtra: true}} {
		t.Run(name, func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				r := newIngestRig(t, 1)
				r.addAtTheSource(spec, `"type":"int32","optional":false`, false)
				r.awaitCounts(3, 0)
				require.Equal(t, []string{`{"id":1,"n":1}`, `{"id":2,"n":2}`, `{"id":3,"n":3}`}, r.jsonRows())
				require.Empty(t, r.warnings())

				require.NoError(t, r.alter(`{"exclude":[],"ignore_extra":false}`))
				c := r.connector()
				c.keyType, c.fields = "int32", `{"field":"n","type":"int32"},{"field":"added","type":"int32","optional":false}`
				c.event("c", `"id":4`, `"n":4,"added":4`)
				c.send()
				r.awaitCounts(4, 0)
			})
		})
	}
}

func TestIngest_OlderRowsAndLateEventsOfDebeziumGetTheDefaultOfANewColumn(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(protocol.IngestionSpec{Format: protocol.FormatDebezium, Options: protocol.Options{Buckets: 1}})
		c := r.connector()
		const before = `{"field":"n","type":"int32"}`
		c.keyType, c.fields = "int32", before
		c.event("c", `"id":1`, `"n":1`)
		c.stored()
		c.fields += `,{"field":"active","type":"boolean","optional":true,"default":true},` +
			`{"field":"day","type":"int32","name":"io.debezium.time.Date","default":20484},` +
			`{"field":"price","type":"bytes","name":"org.apache.kafka.connect.data.Decimal","parameters":{"scale":"2","connect.decimal.precision":"9"},"default":"B8Y="}`
		c.event("c", `"id":2`, `"n":2,"active":null,"day":1,"price":"AQ=="`)
		c.stored()
		c.fields = before
		c.event("c", `"id":3`, `"n":3`)
		require.Zero(t, c.stored().Errors)

		const defaults = `"active":true,"day":"2026-01-31","price":19.90}`
		require.Equal(t, []string{
			`{"id":1,"n":1,` + defaults, `{"id":2,"n":2,"active":null,"day":"1970-01-02","price":0.01}`, `{"id":3,"n":3,` + defaults,
		}, r.jsonRows())
		require.Contains(t, r.firstChange(), `"after":{"id":1,"n":1,`+defaults)
	})
}

func TestIngest_AFieldThatWasLeftOutIsNullInOlderRowsDespiteItsDefault(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(protocol.IngestionSpec{Format: protocol.FormatDebezium, Exclude: []string{"state"}, Options: protocol.Options{Buckets: 1}})
		c := r.connector()
		c.keyType, c.fields = "int32", `{"field":"n","type":"int32","default":0},{"field":"state","type":"string","default":"new"}`
		c.event("c", `"id":1`, `"n":1,"state":"paid"`)
		c.stored()
		require.NoError(t, r.alter(`{"exclude":[],"columns":[{"name":"m","path":"n"}]}`))
		c.event("c", `"id":2`, `"n":2,"state":"sent"`)
		c.stored()
		require.Equal(t, []string{`{"id":1,"n":1,"state":null,"m":null}`, `{"id":2,"n":2,"state":"sent","m":2}`}, r.jsonRows())
	})
}

func TestIngest_JSONThatLacksAKeyGetsTheDefaultOfItsColumn(t *testing.T) {
	for name, spec := range map[string]protocol.IngestionSpec{"flexible": {}, "strict": {Strict: true}, "debezium": {Format: protocol.FormatDebezium}} {
		t.Run(name, func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				r := newIngestRig(t, 1)
				fields := columns(t, "id int64, day date, tags list<string> not null, price decimal(9, 2)").Fields()
				for i, text := range []string{`"2026-01-31"`, `["a"]`, "19.90"} {
					fields[i+1] = arrowcast.WithDefault(fields[i+1], arrowcast.Default{JSON: text})
				}
				options := protocol.Options{PrimaryKey: []string{"id"}, Buckets: 1, AddColumns: true}
				r.must(r.tables.CreateTable(r.ctx, "rows", arrow.NewSchema(fields, nil), options))
				r.create(spec)
				r.produce(0, `{"id":1}`, `{"id":2,"day":null,"tags":[],"price":null,"new":1}`)
				require.Zero(t, r.caughtUp().Errors)
				require.Equal(t, []string{
					`{"id":1,"day":"2026-01-31","tags":["a"],"price":19.90,"new":null}`, `{"id":2,"day":null,"tags":[],"price":null,"new":1}`,
				}, r.jsonRows())
			})
		})
	}
}
