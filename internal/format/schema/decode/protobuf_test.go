package decode_test

import (
	"bytes"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
	"github.com/tidemark-io/tidemark/internal/format/schema/encode"
)

const orderProto = `syntax = "proto3";
package shop;
import "google/protobuf/timestamp.proto";
import "google/protobuf/duration.proto";
import "google/protobuf/wrappers.proto";
import "google/protobuf/struct.proto";
message Line { string item = 1; sint32 count = 2; }
message Order {
  enum State { NEW = 0; PAID = 1; }
  message Note { string text = 1; }
  uint64 id = 1;
  State state = 2;
  repeated int32 sizes = 3;
  map<int32, Line> lines = 4;
  oneof payment { string card = 5; Line voucher = 6; }
  google.protobuf.Timestamp at = 7;
  google.protobuf.Duration took = 8;
  google.protobuf.DoubleValue tip = 9;
  google.protobuf.Struct extra = 10;
  Order parent = 100;
}`

// json encodes a value with the package encode.
func (r *registry) json(t testing.TB, id int32, message, text string) decode.Record {
	e, err := encode.New(r.schemas[id-1], message)
	require.NoError(t, err)
	data, err := e.Encode([]byte(text))
	require.NoError(t, err)
	return decode.Record{Data: data}
}

func TestProtobufTypes(t *testing.T) {
	r := registryOf(t, schema.Protobuf, orderProto)
	const empty = `{"id":0,"state":"NEW","sizes":[],"lines":{},"card":null,"voucher":null,"at":null,"took":null,"tip":null,"extra":null,"parent":null}`
	const full = `{"id":18446744073709551615,"state":"PAID","sizes":[1,-1],"lines":{"7":{"item":"oar","count":-2}},"card":"","voucher":null,` +
		`"at":"0001-01-01T00:00:00.123456Z","took":"-1.5s","tip":0.0,"extra":{"a":[1,null]},"parent":` + empty + `}`
	d := decode.New(r, decode.Options{})
	require.Equal(t, full, printed(t, d, r.json(t, 1, "", full)))
	out := decodeAll(t, d, r.json(t, 1, "", full), r.json(t, 1, "", `{}`), r.json(t, 1, "Line", `{"count":1}`), r.json(t, 1, "shop.Order.Note", `{}`))
	require.Equal(t, []string{
		"id uint64, state string, sizes list<int32>, lines map<int32, struct<item string, count int32>>, card string, " +
			"voucher struct<item string, count int32>, at timestamp(us, UTC), took duration(us), tip float64, extra string, parent string",
		"item string, count int32", "text string",
	}, out.columns)
	require.Contains(t, out.records[0], `"at":"0001-01-01T00:00:00.123456Z"`)
	require.Equal(t, []string{empty, `{"item":"","count":1}`, `{"text":""}`}, out.records[1:])
}

func TestConcatenatedProtobufMessagesAreMerged(t *testing.T) {
	r := registryOf(t, schema.Protobuf, orderProto)
	var data []byte
	for _, part := range []string{
		`{"id":1,"sizes":[1],"lines":{"1":{"item":"a"},"2":{}},"voucher":{"item":"lost"}}`, `{"card":"c"}`, `{"voucher":{"item":"v"}}`,
		`{"id":2,"sizes":[2],"lines":{"1":{"count":1}},"voucher":{"count":3}}`,
	} {
		data = append(data, r.json(t, 1, "", part).Data[7:]...)
	}
	data = append(data, 3<<3, 3, 2<<3, 9, 15<<3, 1) // an element that is not packed, an unknown symbol and an unknown field
	require.Contains(t, printed(t, decode.New(r, decode.Options{Subject: "s"}), decode.Record{Data: data}),
		`{"id":2,"state":"9","sizes":[1,2,3],"lines":{"2":{"item":"","count":0},"1":{"item":"","count":1}},"card":null,"voucher":{"item":"v","count":3},`)
}

func TestMalformedProtobufIsRefused(t *testing.T) {
	var deep []byte
	for range 200 {
		deep = protowire.AppendBytes(protowire.AppendTag(nil, 100, protowire.BytesType), deep)
	}
	order := []byte{2, 2}
	d := decode.New(registryOf(t, schema.Protobuf, orderProto), decode.Options{})
	for reason, payload := range map[string][]byte{
		"message that the schema does not have": {2, 20},
		"indexes after the schema id":           {0xfe, 0xff, 0x7f},
		"truncated or malformed":                slices.Concat(order, []byte{5<<3 | 2, 0xff, 0xff, 0xff, 0xff, 0x7f}),
		`field "id": the wire type is 2`:        slices.Concat(order, []byte{1<<3 | 2, 0}),
		`field "card": a string is not valid`:   slices.Concat(order, []byte{5<<3 | 2, 1, 0xff}),
		"out of range for a timestamp":          slices.Concat(order, []byte{7<<3 | 2, 9, 1 << 3}, bytes.Repeat([]byte{0xff}, 7), []byte{1}),
		"nests more than 100 deep":              slices.Concat(order, deep),
	} {
		require.Contains(t, decodeAll(t, d, framed(1, payload)).records[0], reason)
	}
}

func TestProtobufGroupsAndRequiredFields(t *testing.T) {
	r := registryOf(t, schema.Protobuf, `syntax = "proto2"; message M { required int32 a = 1; repeated group G = 2 { optional bool b = 3; } }`)
	out := decodeAll(t, decode.New(r, decode.Options{}), r.json(t, 1, "", `{"a":1,"g":[{"b":true},{}]}`), framed(1, []byte{0}))
	require.Equal(t, `{"a":1,"g":[{"b":true},{"b":null}]}`, out.records[0])
	require.Contains(t, out.records[1], `field "a": a value is required`)
}
