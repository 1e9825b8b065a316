package compat

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/schema"
)

// change is a pair of schemas and the strictest level that allows it.
type change struct {
	old, next string
	allowed   Level
}

func parse(t *testing.T, format schema.Format, text string) *schema.Schema {
	s, err := schema.Parse(schema.Definition{Format: format, Text: text}, nil)
	require.NoError(t, err, text)
	return s
}

func checkChanges(t *testing.T, format schema.Format, template string, changes []change) {
	for _, c := range changes {
		old, next := parse(t, format, fmt.Sprintf(template, c.old)), parse(t, format, fmt.Sprintf(template, c.next))
		assert.Empty(t, Full.Check(t.Context(), next, parse(t, format, next.Text)), c.next)
		for _, level := range Levels() {
			allowed := level == None || c.allowed == Full || strings.HasPrefix(string(level), string(c.allowed))
			problems := level.Check(t.Context(), next, old)
			assert.Equal(t, allowed, len(problems) == 0, "%s from %s to %s: %v", level, c.old, c.next, problems)
		}
	}
}

func TestAvroFollowsSchemaResolution(t *testing.T) {
	field := func(kind string) string { return `{"name":"a","type":` + kind + `}` }
	enum := func(rest string) string { return field(`{"type":"enum","name":"E",` + rest + `}`) }
	decimal := func(precision, scale int) string {
		return field(fmt.Sprintf(`{"type":"bytes","logicalType":"decimal","precision":%d,"scale":%d}`, precision, scale))
	}
	checkChanges(t, schema.Avro, `{"type":"record","name":"R","fields":[%s]}`, []change{
		{``, `{"name":"a","type":"int","default":0}`, Full},
		{``, field(`"int"`), Forward},
		{``, field(`["null","int"]`), Forward},
		{field(`"int"`), field(`"long"`), Backward},
		{field(`"int"`), field(`"string"`), None},
		{field(`"bytes"`), field(`"string"`), Full},
		{field(`"int"`), field(`["null","int"]`), Backward},
		{field(`"long"`), field(`{"type":"long","logicalType":"timestamp-millis"}`), Full},
		{decimal(9, 2), decimal(12, 2), Backward},
		{decimal(9, 2), decimal(12, 3), None},
		{field(`"int"`), `{"name":"b","aliases":["a"],"type":"int"}`, Backward},
		{enum(`"symbols":["A"]`), enum(`"symbols":["A","B"]`), Backward},
		{enum(`"symbols":["A"],"default":"A"`), enum(`"symbols":["A","B"]`), Full},
		{field(`{"type":"fixed","name":"F","size":1}`), field(`{"type":"fixed","name":"F","size":2}`), None},
		{field(`{"type":"array","items":"R"}`), field(`{"type":"array","items":["R","int"]}`), Backward},
	})
}

func TestProtobufComparesFieldsByNumberAndEncoding(t *testing.T) {
	checkChanges(t, schema.Protobuf, `syntax = "proto3"; message M { %s }`, []change{
		{``, `int32 a = 1;`, Full},
		{`int32 a = 1;`, `optional uint64 renamed = 1;`, Full},
		{`int32 a = 1;`, `E a = 1; enum E { X = 0; }`, Full},
		{`int32 a = 1;`, `sint32 a = 1;`, None},
		{`float a = 1;`, `double a = 1;`, None},
		{`string a = 1;`, `repeated bytes a = 1;`, Full},
		{`int32 a = 1;`, `repeated int32 a = 1;`, None},
		{``, `message N {}`, Backward},
		{`M a = 1; message N {}`, `N a = 1; message N {}`, None},
		{`message N { int32 a = 1; }`, `message N { string a = 1; }`, None},
		{`map<string, int32> a = 1;`, `map<string, int64> b = 1;`, Full},
		{`map<string, int32> a = 1;`, `map<string, string> a = 1;`, None},
		{`int32 a = 1;`, `oneof o { int32 a = 1; }`, Full},
		{`oneof o { int32 a = 1; }`, `oneof o { int32 a = 1; int32 b = 2; }`, Backward},
		{`int32 a = 1; int32 b = 2;`, `oneof o { int32 a = 1; int32 b = 2; }`, Forward},
		{`optional int32 a = 1;`, ``, Full},
	})
	checkChanges(t, schema.Protobuf, `%s`, []change{
		{`package a; message M {}`, `package b; message M {}`, None},
		{`message M {}`, `message M { required int32 a = 1; }`, None},
		{`message M { required int32 a = 1; }`, `message M { optional int32 a = 1; }`, Backward},
	})
}

func TestAJSONSchemaReadsWhatItAcceptsAllOf(t *testing.T) {
	const closed, draft2020 = `"additionalProperties":false,`, `"$schema":"https://json-schema.org/draft/2020-12/schema",`
	const a, ab = `"properties":{"a":{"type":"string"}}`, `"properties":{"a":{"type":"string"},"b":{"type":"string"}}`
	checkChanges(t, schema.JSON, `{%s}`, []change{
		{a, ab, Forward},
		{closed + a, closed + ab, Backward},
		{a, `"properties":{"a":{"type":"string","description":"x"},"b":{}}`, Full},
		{a, closed + a, Forward},
		{a, a + `,"required":["a"]`, Forward},
		{a, `"properties":{"a":{"type":"string","default":""}},"required":["a"]`, Full},
		{`"additionalProperties":{"type":"string"},` + a, `"additionalProperties":{"type":"string"},` + ab, Full},
		{closed + `"patternProperties":{"^b":{"type":"string"}},` + a, closed + `"patternProperties":{"^b":{"type":"string"}},` + ab, Full},
		{`"type":"integer"`, `"type":"number"`, Backward},
		{`"type":"string"`, `"type":["string","null"]`, Backward},
		{`"type":"string"`, `"oneOf":[{"type":"null"},{"type":"string"}]`, Backward},
		{`"type":["string","null"]`, `"anyOf":[{"type":"null"},{"type":"string"}]`, Full},
		{`"oneOf":[{"type":"null"},{"type":"string"}]`, `"oneOf":[{"type":"integer"},{"type":"string"},{"type":"null"}]`, Backward},
		{`"allOf":[{"minLength":1},{"maxLength":3}]`, `"allOf":[{"minLength":1}]`, Backward},
		{`"enum":["a"]`, `"enum":["b","a"]`, Backward},
		{`"const":1`, `"enum":[1]`, Full},
		{`"maximum":3`, `"exclusiveMaximum":3`, Forward},
		{`"multipleOf":4`, `"multipleOf":2`, Backward},
		{`"pattern":"a"`, `"pattern":"b"`, None},
		{`"items":{"type":"integer"}`, `"items":{"type":"number"}`, Backward},
		{`"items":[{"type":"string"}],"additionalItems":false`, draft2020 + `"prefixItems":[{"type":"string"},{}],"items":false`, Backward},
		{`"dependencies":{"a":["b"]}`, ``, Backward},
		{`"not":{"type":"integer"}`, `"not":{"type":"number"}`, Forward},
		{`"if":{"type":"string"},"then":{"maxLength":1}`, `"if":{"type":"string"},"then":{"maxLength":2}`, Backward},
		{`"properties":{"next":{"$ref":"#"},"n":{"type":"integer"}}`, `"properties":{"next":{"$ref":"#"},"n":{"type":"number"}}`, Backward},
		{a, `"properties":{"a":{"$ref":"#/definitions/s"}},"definitions":{"s":{"type":"string"}}`, Full},
	})
}

func TestAddingAPropertyToAnOpenSchemaNamesThePathAndTheRemedy(t *testing.T) {
	old := parse(t, schema.JSON, `{"properties":{"home":{"type":"object"}}}`)
	problems := Backward.Check(t.Context(), parse(t, schema.JSON, `{"properties":{"home":{"type":"object","properties":{"city":{"type":"string"}}}}}`), old)
	require.Len(t, problems, 1)
	require.Contains(t, problems[0], "#/properties/home/properties/city")
	require.Contains(t, problems[0], `"additionalProperties": false`)
}

func randomJSONSchema(random *rand.Rand, depth int) map[string]any {
	pick := func(values ...any) any { return values[random.IntN(len(values))] }
	s := map[string]any{}
	for range random.IntN(3) {
		keyword := pick("type", "type", "enum", "maximum", "exclusiveMinimum", "minLength", "required", "maxItems",
			"properties", "additionalProperties", "items", "anyOf", "allOf", "not").(string)
		switch {
		case keyword == "type":
			s[keyword] = pick("string", "integer", "number", "object", "array", []string{"null", "string"})
		case keyword == "enum":
			s[keyword] = pick([]any{1}, []any{1, "a"}, []any{1.5, nil})
		case keyword == "required":
			s[keyword] = []any{pick("a", "b")}
		case strings.Contains(strings.ToLower(keyword), "min") || strings.HasPrefix(keyword, "max"):
			s[keyword] = random.IntN(3)
		case depth == 0:
		case keyword == "properties":
			s[keyword] = map[string]any{pick("a", "b").(string): randomJSONSchema(random, depth-1)}
		case strings.HasSuffix(keyword, "Of"):
			s[keyword] = []any{randomJSONSchema(random, depth-1), randomJSONSchema(random, depth-1)}
		default:
			s[keyword] = pick(false, randomJSONSchema(random, depth-1))
		}
	}
	return s
}

func TestACompatibleJSONSchemaAcceptsEveryDocumentOfTheWriter(t *testing.T) {
	documents := []any{nil, true, 0, 1, 1.5, 3, "", "a", "abc"}
	for _, value := range documents {
		documents = append(documents, []any{value}, []any{value, 1}, map[string]any{"a": value}, map[string]any{"a": 1, "b": value})
	}
	random := rand.New(rand.NewPCG(1, 2))
	schemas := make([]*schema.Schema, 150)
	valid := make([]uint64, len(schemas)) // a bit for each document
	for i := range schemas {
		text, _ := json.Marshal(randomJSONSchema(random, 2))
		schemas[i] = parse(t, schema.JSON, string(text))
		require.Empty(t, Full.Check(t.Context(), schemas[i], parse(t, schema.JSON, string(text))), "%s", text)
		for bit, document := range documents {
			if schemas[i].JSON.Validate(document) == nil {
				valid[i] |= 1 << bit
			}
		}
	}
	for r, reader := range schemas {
		for w, writer := range schemas {
			if valid[w]&^valid[r] != 0 {
				require.NotEmpty(t, reads(t.Context(), reader, writer), "%s reads %s", reader.Text, writer.Text)
			}
		}
	}
}

func TestCyclesOfReferencesEndAComparison(t *testing.T) {
	cycle := func(length int) *schema.Schema {
		definitions := map[string]any{}
		for i := range length {
			definitions[fmt.Sprint(i)] = map[string]any{"items": map[string]any{"$ref": fmt.Sprint("#/definitions/", (i+1)%length)}}
		}
		text, _ := json.Marshal(map[string]any{"$ref": "#/definitions/0", "definitions": definitions})
		return parse(t, schema.JSON, string(text))
	}
	require.Empty(t, Full.Check(t.Context(), cycle(2), cycle(3)))
	require.Contains(t, Backward.Check(t.Context(), cycle(100), cycle(101))[0], "too complex")
}
