package decode_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/format/schema/encode"
)

// The tests of package decode check that every type comes back as it was encoded.

func encoder(t *testing.T, format schema.Format, text string) *encode.Encoder {
	s, err := schema.Parse(schema.Definition{Format: format, Text: text}, nil)
	require.NoError(t, err)
	s.ID = 7
	e, err := encode.New(s, "")
	require.NoError(t, err)
	return e
}

const order = `{"type":"record","name":"Order","fields":[{"name":"id","type":"int"},{"name":"note","type":["string","null"]},
	{"name":"count","type":"int","default":3},{"name":"price","type":["null",{"type":"bytes","logicalType":"decimal","precision":4,"scale":1}]}]}`

func TestWhatIsLeftOutOrSpelledAsInAvroIsEncoded(t *testing.T) {
	for _, c := range []struct {
		format           schema.Format
		schema, in, want string
	}{
		{schema.Avro, order, `{"id":1}`, "\x02\x02\x06\x00"},
		{schema.Avro, order, `{"id":1,"note":{"string":"a"}}`, "\x02\x00\x02a\x06\x00"},
		{schema.Avro, `"string"`, `"a"`, "\x02a"},
		{schema.Avro, `"string"`, `12`, "\x0412"},
		{schema.JSON, `{"type":"string"}`, `alice`, `"alice"`},
		{schema.Protobuf, `syntax = "proto3"; message A { int32 my_id = 1; }`, `{"myId":1}`, "\x00\x08\x01"},
		{schema.Protobuf, `syntax = "proto3"; message A {} message B { A a = 1; }`, `{}`, "\x02\x02"},
	} {
		data, err := encoder(t, c.format, c.schema).Encode([]byte(c.in))
		require.NoError(t, err, c.in)
		require.Equal(t, "\x00\x00\x00\x00\x07"+c.want, string(data), c.in)
	}
}

func TestAValueThatWouldChangeIsRefused(t *testing.T) {
	e := encoder(t, schema.Avro, order)
	for text, reason := range map[string]string{
		`{}`:                     `field "id" is required`,
		`{"id":1,"typo":1}`:      `Order has no field "typo"`,
		`{"id":1.5}`:             `field "id": "1.5" is not a valid int`,
		`{"id":3000000000}`:      `is not a valid int`,
		`{"id":1,"note":5}`:      `field "note": "5" is not a valid string`,
		`{"id":1,"price":0.25}`:  "scale",
		`{"id":1,"price":12345}`: "precision",
		`{"id":`:                 "invalid JSON",
	} {
		_, err := e.Encode([]byte(text))
		require.ErrorContains(t, err, reason, text)
	}
}
