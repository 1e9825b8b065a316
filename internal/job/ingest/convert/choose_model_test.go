package convert

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// The rows of the model have the same fields in every encoding. Each ssn begins with "secret".
const (
	modelAvroRow = `{"type":"record","name":"Row","fields":[{"name":"id","type":"long"},
		{"name":"kind","type":["null","string"],"default":null},{"name":"n","type":["null","long"],"default":null},
		{"name":"user","default":null,"type":["null",{"type":"record","name":"User","fields":[
			{"name":"name","type":["null","string"],"default":null},{"name":"age","type":["null","long"],"default":null},{"name":"ssn","type":"string"}]}]},
		{"name":"items","type":{"type":"array","items":{"type":"record","name":"Item","fields":[{"name":"sku","type":"long"},{"name":"ssn","type":"string"}]}}},
		{"name":"tags","type":{"type":"map","values":"string"}}]}`
	modelAvroEvent = `{"type":"record","name":"Envelope","fields":[{"name":"before","default":null,"type":["null",` + modelAvroRow + `]},
		{"name":"after","type":["null","Row"],"default":null},{"name":"op","type":"string"}]}`
	modelProtobuf = `syntax = "proto3"; message Row { int64 id = 1; optional string kind = 2; optional int64 n = 3; User user = 4; repeated Item items = 5;
		map<string, string> tags = 6; } message User { optional string name = 1; optional int64 age = 2; string ssn = 3; } message Item { int64 sku = 1; string ssn = 2; }`
	modelJSONSchema = `{"type":"object","properties":{"id":{"type":"integer"},"kind":{"type":"string"},"n":{"type":"integer"},
		"user":{"type":"object","properties":{"name":{"type":"string"},"age":{"type":"integer"},"ssn":{"type":"string"}}},
		"items":{"type":"array","items":{"type":"object","properties":{"sku":{"type":"integer"},"ssn":{"type":"string"}}}},
		"tags":{"type":"object","additionalProperties":{"type":"string"}}}}`
	modelConnectFields = `"type":"struct","fields":[{"field":"id","type":"int64"},{"field":"kind","type":"string"},{"field":"n","type":"int64"},
		{"field":"user","type":"struct","fields":[{"field":"name","type":"string"},{"field":"age","type":"int64"},{"field":"ssn","type":"string"}]},
		{"field":"items","type":"array","items":{"type":"struct","fields":[{"field":"sku","type":"int64"},{"field":"ssn","type":"string"}]}},
		{"field":"tags","type":"map","keys":{"type":"string"},"values":{"type":"string"}}]`
)

type modelRow = map[string]any

func oneOf[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

func generateRow(r *rand.Rand, id int) modelRow {
	sometimes := func(row modelRow, name string, value any) {
		if r.IntN(4) > 0 {
			row[name] = value
		}
	}
	user := modelRow{"ssn": fmt.Sprint("secret", r.IntN(3))}
	sometimes(user, "name", oneOf(r, "Ana", "Bo", `a "b" {c}`, ""))
	sometimes(user, "age", float64(r.IntN(5)))
	tags := modelRow{"colour": oneOf(r, "red", "blue")}
	sometimes(tags, "ssn", "secret")
	items := []any{}
	for range 1 + r.IntN(2) {
		items = append(items, modelRow{"sku": float64(r.IntN(9)), "ssn": "secret"})
	}
	row := modelRow{"id": float64(id), "items": items, "tags": tags}
	sometimes(row, "kind", oneOf(r, "push", "pull", "fork"))
	sometimes(row, "n", float64(r.IntN(5)-2))
	sometimes(row, "user", user)
	return row
}

func modelValue(value any, path string) any {
	for name := range strings.SplitSeq(path, ".") {
		object, _ := value.(modelRow)
		value = object[name]
	}
	return value
}

// truth orders SQL's three values, so that AND is the minimum.
type truth int

const (
	isFalse truth = iota - 1
	isUnknown
	isTrue
)

func truthOf(holds bool) truth {
	if holds {
		return isTrue
	}
	return isFalse
}

// generateFilter returns a filter and its meaning.
func generateFilter(r *rand.Rand, depth int) (string, func(modelRow) truth) {
	if depth > 0 {
		left, testLeft := generateFilter(r, depth-1)
		right, testRight := generateFilter(r, r.IntN(depth))
		switch r.IntN(3) {
		case 0:
			return "not (" + left + ")", func(row modelRow) truth { return -testLeft(row) }
		case 1:
			return "(" + left + " and " + right + ")", func(row modelRow) truth { return min(testLeft(row), testRight(row)) }
		}
		return "(" + left + " or " + right + ")", func(row modelRow) truth { return max(testLeft(row), testRight(row)) }
	}
	path := oneOf(r, "kind", "n", "user.name", "user.age", "user.ssn", "tags.colour", "absent.field")
	if r.IntN(3) == 0 {
		path = oneOf(r, path, "user", "items")
		return path + " is null", func(row modelRow) truth { return truthOf(modelValue(row, path) == nil) }
	}
	text := oneOf(r, "push", "Bo", "red", "secret1")
	number := float64(r.IntN(8)-3) / 2
	constant := "'" + text + "'"
	if path == "n" || path == "user.age" {
		constant = fmt.Sprint(number)
	}
	operator := oneOf(r, "=", "!=", "<", ">=")
	return path + " " + operator + " " + constant, func(row modelRow) truth {
		var order int
		switch value := modelValue(row, path).(type) {
		case nil:
			return isUnknown
		case string:
			order = cmp.Compare(value, text)
		case float64:
			order = cmp.Compare(value, number)
		}
		return truthOf(map[string]bool{"=": order == 0, "!=": order != 0, "<": order < 0, ">=": order >= 0}[operator])
	}
}

// modelExclusions has each setting with the paths that it stands for in the model's rows.
var modelExclusions = map[string][]string{
	"kind": {"kind"}, "user": {"user"}, "user.ssn": {"user.ssn"}, "user.age": {"user.age"}, "user.*": {"user.ssn", "user.age", "user.name"},
	"items.ssn": {"items.ssn"}, "tags.ssn": {"tags.ssn"},
	"**.ssn": {"user.ssn", "items.ssn", "tags.ssn"}, "*.name": {"user.name"}, "items.*": {"items"}, "absent": nil,
}

// modelKept returns a copy of the value at a path without the excluded paths below it, or nil if nothing is left.
func modelKept(value any, path string, excluded []string) any {
	switch value := value.(type) {
	case modelRow:
		kept := modelRow{}
		for name, field := range value {
			below := strings.TrimPrefix(path+"."+name, ".")
			field = modelKept(field, below, excluded)
			if field != nil && !slices.Contains(excluded, below) {
				kept[name] = field
			}
		}
		if len(kept) == 0 {
			return nil
		}
		return kept
	case []any:
		var kept []any
		for _, element := range value {
			element = modelKept(element, path, excluded)
			if element != nil {
				kept = append(kept, element)
			}
		}
		if kept == nil {
			return nil
		}
		return kept
	}
	return value
}

type modelEncoding struct {
	spec   protocol.IngestionSpec
	encode func(row string) string
}

func modelEncodings(t *testing.T) (*registry, map[string]modelEncoding) {
	schemas := &registry{}
	avroRow := schemas.add(t, schema.Avro, modelAvroRow)
	avroEvent := schemas.add(t, schema.Avro, modelAvroEvent)
	plain := func(row string) string { return row }
	event := func(row string) string { return `{"before":null,"after":` + row + `,"op":"c","source":{}}` }
	debezium := protocol.IngestionSpec{Format: protocol.FormatDebezium}
	return schemas, map[string]modelEncoding{
		"JSON":        {encode: plain},
		"strict JSON": {spec: protocol.IngestionSpec{Strict: true}, encode: plain},
		"Connect":     {encode: func(row string) string { return `{"schema":{` + modelConnectFields + `},"payload":` + row + `}` }},
		"Avro":        {encode: avroRow},
		"Protobuf":    {encode: schemas.add(t, schema.Protobuf, modelProtobuf)},
		"JSON Schema": {encode: schemas.add(t, schema.JSON, modelJSONSchema)},
		"Debezium":    {spec: debezium, encode: event},
		"flattened":   {spec: debezium, encode: avroRow},
		"Debezium with Connect": {spec: debezium, encode: func(row string) string {
			return `{"schema":{"type":"struct","fields":[{"field":"after",` + modelConnectFields + `}]},"payload":` + event(row) + `}`
		}},
		"Debezium with Avro": {spec: debezium, encode: func(row string) string { return avroEvent(`{"after":` + row + `,"op":"c"}`) }},
	}
}

func TestEveryEncodingStoresTheRowsAndFieldsThatAModelChooses(t *testing.T) {
	schemas, encodings := modelEncodings(t)
	for seed := range sweep.Seeds(t, sweep.Count(10, 40)) {
		r := rand.New(rand.NewPCG(seed, 1))
		where, test := generateFilter(r, r.IntN(3))
		var exclude, excluded []string
		for range r.IntN(4) {
			path := oneOf(r, slices.Sorted(maps.Keys(modelExclusions))...)
			exclude = append(exclude, path)
			excluded = append(excluded, modelExclusions[path]...)
		}
		copied := oneOf(r, "user.age", "user.name", "user", "tags.colour", "kind", "absent.field")
		var rows []modelRow
		want := map[int32]any{}
		for id := range 30 {
			row := generateRow(r, id)
			rows = append(rows, row)
			if test(row) == isTrue {
				kept := modelKept(row, "", excluded).(modelRow)
				kept["copy"] = modelKept(modelValue(row, copied), copied, excluded)
				want[int32(id)] = modelKept(kept, "", nil)
			}
		}
		for name, encoding := range encodings {
			spec := encoding.spec
			spec.Where = where
			spec.Exclude = exclude
			spec.Columns = []protocol.IngestionColumn{{Name: "copy", Path: copied}}
			description := fmt.Sprintf("seed %d, %s, where %s, exclude %q, copy of %s", seed, name, where, exclude, copied)
			var records []Record
			for id, row := range rows {
				text, err := json.Marshal(row)
				require.NoError(t, err)
				records = append(records, Record{Key: fmt.Appendf(nil, `{"id":%d}`, id), Value: []byte(encoding.encode(string(text)))})
			}
			result := store(t, spec, *schemas, records)
			require.Empty(t, result.failures, description)
			got := map[int32]any{}
			for index, texts := range result.rows {
				var row any
				require.NoError(t, json.Unmarshal([]byte(texts[0]), &row))
				got[index] = modelKept(row, "", nil)
			}
			require.Equal(t, want, got, description)
			require.Len(t, result.filtered, len(rows)-len(want), description)
			if slices.Contains(exclude, "**.ssn") {
				requireRedacted(t, spec, *schemas, records, description)
			}
		}
	}
}

func requireRedacted(t *testing.T, spec protocol.IngestionSpec, schemas registry, records []Record, description string) {
	redactor := NewRedactor(spec, nil, schemas)
	for _, record := range records {
		redacted, changed, err := redactor.Redact(t.Context(), record)
		require.NoError(t, err)
		require.True(t, changed && json.Valid(redacted.Value), description)
		require.NotContains(t, string(redacted.Value), "secret", description)
		require.Contains(t, string(redacted.Value), `"colour":"`, description)
	}
}
