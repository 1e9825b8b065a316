package schema

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// library resolves references by subject.
type library map[string]*Schema

func (l library) parse(format Format, text string, references ...Reference) (*Schema, error) {
	s, err := Parse(Definition{Format: format, Text: text, References: references}, func(r Reference) (*Schema, error) { return l[r.Subject], nil })
	if err != nil {
		return nil, err
	}
	return s, s.Flaw
}

func (l library) must(t *testing.T, format Format, text string, references ...Reference) *Schema {
	t.Helper()
	s, err := l.parse(format, text, references...)
	require.NoError(t, err, text)
	return s
}

func TestSpellingsOfOneSchemaHaveOneFingerprint(t *testing.T) {
	const proto3 = `syntax = "proto3"; `
	seen := map[Fingerprint]string{}
	for _, c := range []struct {
		format    Format
		spellings []string
	}{
		{Avro, []string{`"string"`, `{"type":"string"}`, "\uFEFF { \"type\": \"string\" }\r\n"}},
		{Avro, []string{`{"type":"string","logicalType":"uuid"}`}},
		{Avro, []string{
			`{"type":"record","name":"a.R","fields":[{"name":"next","type":["null","a.R"]},{"name":"e","type":{"type":"enum","name":"a.E","symbols":["X"]}}]}`,
			`{"name":"R","namespace":"a","fields":[{"type":[{"type":"null"},"R"],"name":"next","order":"ascending"},
				{"name":"e","type":{"type":"enum","name":"E","symbols":["X"]}}],"type":"record"}`,
		}},
		{Avro, []string{`{"type":"record","name":"a.R","fields":[{"name":"e","type":{"type":"enum","name":"E","namespace":"","symbols":["X"]}}]}`}},
		{Avro, []string{`{"type":"record","name":"a.R","fields":[{"name":"e","type":{"type":"enum","name":"E","symbols":["X"]}}]}`}},
		{Avro, []string{`{"type":"record","name":"my-db.R","fields":[{"name":"n","type":"long","default":9007199254740993}]}`}},
		{Avro, []string{`{"type":"record","name":"my-db.R","fields":[{"name":"n","type":"long","default":9007199254740992}]}`}},
		{JSON, []string{`{"type":"string"}`, `{ "type" : "\u0073tring" }`}},
		{JSON, []string{`{"type":"object","title":"<a>"}`, `{"title":"<a>","type":"object"}`}},
		{Protobuf, []string{proto3 + "message A {} message B {}", "// {{ a comment\n" + proto3 + "message A {\n}\nmessage B {\n}"}},
		{Protobuf, []string{proto3 + "message B {} message A {}"}},
		{Protobuf, []string{proto3 + `message A { option deprecated = true; message B {} enum E { X = 0; } int32 n = 1; map<int32, B> m = 2;
			oneof o { int32 p = 4; int32 q = 5; } message C { message D {} map<int32, D> m = 1; } map<int32, C> k = 3; message F {} }`}},
		{Protobuf, []string{
			proto3 + `package p; message A { map<string, A> by_name = 1; optional int32 n = 2; }`,
			proto3 + `package p; message A { repeated .p.A.ByNameEntry by_name = 1; optional int32 n = 2;
				message ByNameEntry { option map_entry = true; string key = 1; .p.A value = 2; } }`,
		}},
		{Protobuf, []string{proto3 + `import "confluent/meta.proto"; import "confluent/type/decimal.proto"; import "google/type/date.proto";
			import "google/protobuf/timestamp.proto"; import "google/type/datetime.proto";
			message A { confluent.type.Decimal d = 1 [(confluent.field_meta) = {params: [{key: "scale", value: "2"}, {key: "precision", value: "9"}]}];
				google.type.Date day = 2 [json_name = "when"]; google.protobuf.Timestamp at = 3; }`}},
		{Protobuf, []string{proto3 + `import "confluent/types/decimal.proto"; message A { confluent.type.Decimal d = 1; }`}},
		{Protobuf, []string{`message A { required int32 n = 1 [default = 3]; optional group G = 2 { optional string s = 3; } }`}},
		{Protobuf, []string{`edition = "2023"; message A { int32 n = 1 [features.field_presence = IMPLICIT]; }`}},
	} {
		first := library{}.must(t, c.format, c.spellings[0])
		require.NotContains(t, seen, first.Fingerprint(), c.spellings[0])
		seen[first.Fingerprint()] = c.spellings[0]
		printed, err := library{}.must(t, c.format, first.Serialized()).Source()
		require.NoError(t, err)
		for _, text := range append(c.spellings, first.Text, first.Normalized().Text, first.Serialized(), printed) {
			require.Equal(t, first.Fingerprint(), library{}.must(t, c.format, text).Fingerprint(), text)
		}
	}
}

func TestReferencesResolveThroughADiamond(t *testing.T) {
	record := func(name string, types ...string) string {
		var fields []string
		for i, kind := range types {
			fields = append(fields, fmt.Sprintf(`{"name":"f%d","type":%q}`, i, kind))
		}
		return fmt.Sprintf(`{"type":"record","name":%q,"fields":[%s]}`, name, strings.Join(fields, ","))
	}
	diamond := func(format Format, base, left, right, top string) *Schema {
		l := library{}
		l["Base"] = l.must(t, format, base)
		l["Left"] = l.must(t, format, left, Reference{"Base", "Base", 1})
		l["Right"] = l.must(t, format, right, Reference{"Base", "Base", 1})
		_, err := l.parse(format, top)
		require.ErrorIs(t, err, ErrInvalid)
		return l.must(t, format, top, Reference{"Left", "Left", 1}, Reference{"Right", "Right", 1})
	}

	resolved, err := diamond(Avro, record("Base", "int"), record("Left", "Base"), record("Right", "Base"), record("Top", "Left", "Right")).ResolvedAvro()
	require.NoError(t, err)
	library{}.must(t, Avro, resolved)

	file := diamond(Protobuf, `import "google/protobuf/any.proto"; message Base { optional google.protobuf.Any any = 1; }`,
		`import "Base"; message Left { optional Base b = 1; }`, `import "Base"; message Right { optional Base b = 1; }`,
		`import "Left"; import "Right"; message Top { optional Left l = 1; optional Right r = 2; }`).Protobuf
	require.EqualValues(t, "any", file.Messages().Get(0).Fields().Get(1).Message().Fields().Get(0).Message().Fields().Get(0).Name())

	validator := diamond(JSON, `{"definitions":{"n":{"type":"integer"}}}`, `{"$ref":"Base#/definitions/n"}`, `{"items":{"$ref":"./Base#/definitions/n"}}`,
		`{"$id":"https://shop.example/schemas/top.json","properties":{"l":{"$ref":"Left"},"r":{"$ref":"Right"}}}`).JSON
	require.NoError(t, validator.Validate(map[string]any{"l": 1, "r": []any{2}}))
	require.Error(t, validator.Validate(map[string]any{"r": []any{"two"}}))
}

func TestASchemaReadsNoFileAndFetchesNoURL(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("a URL was fetched") }))
	defer server.Close()
	dir := t.TempDir()
	t.Chdir(dir)
	require.NoError(t, os.WriteFile("other.json", []byte("{}"), 0o600))
	require.NoError(t, os.WriteFile("other.proto", []byte("message Other {}"), 0o600))
	for _, target := range []string{server.URL, "file://" + filepath.Join(dir, "other.json"), filepath.Join(dir, "other.json"), "other.json"} {
		for _, keyword := range []string{"$ref", "$schema"} {
			_, err := library{}.parse(JSON, fmt.Sprintf("{%q: %q}", keyword, target))
			require.ErrorIs(t, err, ErrInvalid, "%s %s", keyword, target)
		}
	}
	_, err := library{}.parse(Protobuf, `import "other.proto";`)
	require.ErrorContains(t, err, "no reference has this name")
}

func TestBadSchemasAreRefusedWithTheReason(t *testing.T) {
	doubling := func(fields string) string {
		text := `[{"type":"record","name":"R0","fields":[]}`
		for i := range 60 {
			text += fmt.Sprintf(`,{"type":"record","name":"R%d","fields":[%s]}`, i+1, strings.ReplaceAll(fields, "?", fmt.Sprint(i)))
		}
		return text + "]"
	}
	for _, c := range []struct {
		format     Format
		text, want string
	}{
		{Avro, " ", "empty"},
		{"XML", "<a/>", "AVRO, PROTOBUF or JSON"},
		{Avro, `syntax = "proto3"; message A {}`, "not JSON"},
		{Avro, `"int" "int"`, "text follows"},
		{Avro, `{"type":"record","name":"a b","fields":[]}`, "only letters"},
		{Avro, `"` + strings.Repeat("a", MaxTextBytes) + `"`, "too large"},
		{Avro, strings.Repeat("[", 200_000), "deeper"},
		{Avro, doubling(`{"name":"a","type":"R?","default":{}},{"name":"b","type":"R?","default":{}}`), "counted in full"},
		{Avro, doubling(`{"name":"a","type":{"type":"array","items":"R?"},"default":[{},{}]}`), "counted in full"},
		{JSON, `{"type":"record"}`, "type"},
		{JSON, `{"maximum":1e999999}`, "out of range"},
		{JSON, `{"anyOf":[{}` + strings.Repeat(",true", maxSubschemas) + `]}`, "objects"},
		{Protobuf, `"string"`, "neither"},
		{Protobuf, strings.Repeat("message A {", 10_000), "deeper"},
		{Protobuf, "message A { optional B b = 1; }", "unknown type B"},
		{Protobuf, `import "default";`, "not built in"},
	} {
		_, err := library{}.parse(c.format, c.text)
		require.ErrorContains(t, err, c.want, "%.50s", c.text)
	}
}

func FuzzNormalFormParsesToTheSameFingerprint(f *testing.F) {
	formats := []Format{Avro, JSON, Protobuf}
	f.Add(uint8(0), `{"type":"record","name":"a.R","fields":[{"name":"n","type":["null","R",{"type":"map","values":{"type":"int"}}]}]}`)
	f.Add(uint8(1), `{"properties":{"a":{"$ref":"#"}},"required":["a"]}`)
	f.Add(uint8(2), `syntax = "proto3"; message A { map<string, A> m = 1; oneof o { int32 n = 2; } }`)
	f.Add(uint8(2), "CgdkZWZhdWx0IgwKAUESBwoBbhgBKAU=")
	f.Fuzz(func(t *testing.T, format uint8, text string) {
		s, err := library{}.parse(formats[int(format)%len(formats)], text)
		if err != nil {
			return
		}
		_, _ = s.Source()
		require.Equal(t, s.Fingerprint(), library{}.must(t, s.Format, s.Normalized().Text).Fingerprint())
	})
}
