package schema

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/bufbuild/protocompile/parser"
	"github.com/bufbuild/protocompile/reporter"
	"github.com/jhump/protoreflect/v2/protoprint"
	"github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/stretchr/testify/require"
	"github.com/twmb/avro"
	"google.golang.org/protobuf/types/descriptorpb"
)

func avroField(field string) string { return `{"type":"record","name":"R","fields":[` + field + `]}` }

func TestAFlawedSchemaIsParsedAsFarAsItCanBe(t *testing.T) {
	for _, c := range []struct {
		format     Format
		text, flaw string
		opaque     bool
	}{
		{Avro, avroField(`{"name":"f","type":"string","default":null}`), "default", false},
		{Avro, avroField(`{"name":"f","type":["null","long"],"default":"null"}`), "default", false},
		{Avro, avroField(`{"name":"f","type":{"type":"array","items":"int"},"default":["x"]}`), "default", false},
		{Avro, `{"type":"enum","name":"E","symbols":["A"],"default":"B"}`, "default", false},
		{Avro, avroField(`{"name":"f","type":"array","items":"string"}`), `write {"type": "array"`, false},
		{Avro, avroField(`{"name":"a","type":"E"},{"name":"b","type":{"type":"enum","name":"E","symbols":["A"]}}`), "before its use", false},
		{Avro, avroField(`{"name":"unit price","type":"int"}`), "only letters", false},
		{Avro, avroField(`{"name":"unit-price","type":"int"}`), "only letters", false},
		{Avro, `{"type":"enum","name":"E","symbols":["1st"]}`, "begin with a digit", false},
		{Avro, `{"type":"fixed","name":"F","size":"2"}`, "must be a number", false},
		{Avro, `["int","int"]`, "duplicate", true},
		{JSON, `{"minimum":0,"exclusiveMinimum":true}`, "exclusiveMinimum", false},
		{JSON, `{"$ref":"https://shop.example/order.json"}`, "fetches no URL", true},
		{JSON, `{"pattern":"("}`, "pattern", true},
		{Protobuf, `syntax = "proto3"; import "validate.proto"; message A { int32 n = 1 [(rules).gt = 0, deprecated = true]; }`, "not built in", false},
		{Protobuf, `edition = "2024"; export message A {}`, "edition 2024 cannot use export", true},
		{Protobuf, `edition = "2026"; message A {}`, `"2026"`, true},
	} {
		s, err := Parse(Definition{Format: c.format, Text: c.text}, nil)
		require.NoError(t, err, c.text)
		require.ErrorIs(t, s.Flaw, ErrInvalid, c.text)
		require.ErrorContains(t, s.Flaw, c.flaw, c.text)
		require.Equal(t, c.opaque, s.Opaque() != nil, c.text)
		source, err := s.Source()
		require.NoError(t, err)
		require.Equal(t, c.text, source)
	}
}

func TestARepairKeepsTheValidDefaultsAndServesReferences(t *testing.T) {
	base, err := Parse(Definition{Format: Avro, Text: avroField(`{"name":"bad","type":"int","default":""},{"name":"good","type":"int","default":7}`)}, nil)
	require.NoError(t, err)
	fields := library{"R": base}.must(t, Avro, `["null","R"]`, Reference{"R", "R", 1}).AvroType.Branches[1].Fields
	require.False(t, fields[0].HasDefault)
	require.Equal(t, int32(7), fields[1].Default)
}

func TestWhatTheSpecificationsAllowHasNoFlaw(t *testing.T) {
	for _, c := range []struct {
		format Format
		text   string
	}{
		{Avro, `{"type":"bytes","logicalType":"decimal","precision":2,"scale":5}`},
		{Avro, `{"type":"bytes","logicalType":"decimal"}`},
		{Avro, `{"type":"fixed","name":"F","size":1,"logicalType":"decimal","precision":3}`},
		{JSON, `{"pattern":"^(?!tmp-).+$"}`},
		{JSON, `{"pattern":"^.{1,1024}$"}`},
		{JSON, `{"patternProperties":{"^[\\u0020-\\u007e]*$":{}}}`},
		{Protobuf, `edition = "2024"; message A { int32 n = 1; }`},
	} {
		s := library{}.must(t, c.format, c.text)
		require.True(t, s.AvroType == nil || s.AvroType.Logical == "", c.text)
	}
}

func TestEdition2024HasOneIdentityAndCanBeImported(t *testing.T) {
	l := library{}
	l["A"] = l.must(t, Protobuf, `edition = "2024"; message A { int32 n = 1; }`)
	descriptor, err := decodeDescriptor(l["A"].Serialized())
	require.NoError(t, err)
	require.Equal(t, descriptorpb.Edition_EDITION_2024, descriptor.GetEdition())
	printed, err := l.must(t, Protobuf, l["A"].Serialized()).Source()
	require.NoError(t, err)
	require.Equal(t, l["A"].Fingerprint(), l.must(t, Protobuf, printed).Fingerprint())
	l.must(t, Protobuf, `syntax = "proto3"; import "a.proto"; message B { A a = 1; }`, Reference{"a.proto", "A", 1})
}

// Each of these fails once a library no longer needs its workaround.
func TestTheLibrariesStillNeedTheirWorkarounds(t *testing.T) {
	_, err := avro.Parse(`{"type":"bytes","logicalType":"decimal","precision":2,"scale":5}`)
	require.Error(t, err, "remove dropInvalidDecimal")
	_, err = avro.Parse(avroField(`{"name":"f","type":"array","items":"string"}`))
	require.NoError(t, err, "avroCheck need not look for undefined names")

	compile := func(text string) error {
		tree, err := parser.Parse("a", strings.NewReader(text), reporter.NewHandler(nil))
		if err == nil {
			_, err = parser.ResultFromAST(tree, true, reporter.NewHandler(nil))
		}
		return err
	}
	require.Error(t, compile(`edition = "2024";`), "remove lowerEdition")
	require.Error(t, compile(`syntax = "proto3"; message E { option map_entry = true; }`), "remove acceptMapEntries")

	printer := protoprint.Printer{Compact: true}
	nested := library{}.must(t, Protobuf, `syntax = "proto3"; message A { message B {} map<int32, B> m = 1; }`)
	printed, err := printer.PrintProtoToString(nested.Protobuf)
	require.NoError(t, err)
	require.NotEqual(t, nested.Fingerprint(), library{}.must(t, Protobuf, printed).Fingerprint(), "remove orderMembers")

	const depth = 8
	rules, visits := library{}.must(t, JSON, "{"+recursiveRules+"}").JSON, 0
	rules.Format = &jsonschema.Format{Validate: func(any) error { visits++; return nil }}
	document, err := jsonschema.UnmarshalJSON(strings.NewReader(nestedRule(depth, `{"kind":0}`)))
	require.NoError(t, err)
	require.NoError(t, rules.Validate(document))
	require.Greater(t, visits, 1<<depth, "the validator need not remember references")
}

func repeated(count int, format, separator string) string {
	parts := make([]string, count)
	for i := range parts {
		parts[i] = strings.ReplaceAll(format, "?", fmt.Sprint(i))
	}
	return strings.Join(parts, separator)
}

func TestShortTextsThatExpandAreParsedCheaplyOrRefused(t *testing.T) {
	long := strings.Repeat("n", 100_000)
	for name, d := range map[string]Definition{
		"repetitions":       {Format: JSON, Text: `{"pattern":"` + strings.Repeat("[a-z]{1,1000}", 1000) + `"}`},
		"many patterns":     {Format: JSON, Text: `{"patternProperties":{` + repeated(500, `"^?\\pL{1,1000}$":{}`, ",") + `}}`},
		"a long key":        {Format: JSON, Text: `{"properties":{"` + long + `":{"anyOf":[` + repeated(4000, `{}`, ",") + `]}}}`},
		"a long namespace":  {Format: Avro, Text: `{"type":"record","name":"` + long + `.R","fields":[` + repeated(4000, `{"name":"f?","type":{"type":"fixed","name":"F?","size":1}}`, ",") + `]}`},
		"a long outer name": {Format: Protobuf, Text: `message ` + long + ` {` + repeated(4000, `message M? {}`, "") + `}`},
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := Parse(d, nil)
		runtime.ReadMemStats(&after)
		require.NoError(t, err, name)
		require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(64<<20), name)
	}
}
