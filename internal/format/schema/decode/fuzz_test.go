package decode_test

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
)

// between decodes a record between two good ones, requires that they are unharmed, and returns whether it was accepted.
func between(t *testing.T, d *decode.Decoder, good, record decode.Record) bool {
	want := decodeAll(t, d, good).records[0]
	got := decodeAll(t, d, good, record, good).records
	require.Equal(t, []string{want, want}, []string{got[0], got[2]})
	text, err := d.AppendJSON(t.Context(), nil, record)
	require.True(t, err != nil || json.Valid(text), "%s", text)
	return got[1] != "" && got[1][0] == '{'
}

func FuzzAvro(f *testing.F) {
	r := registryOf(f, schema.Avro, recordOf(idField+","+noteField+`,
		{"name":"m","type":{"type":"map","values":["null","double",{"type":"array","items":"boolean"}]}},
		{"name":"d","type":{"type":"bytes","logicalType":"decimal","precision":38,"scale":2}},
		{"name":"e","type":{"type":"enum","name":"E","symbols":["A","B"]}},
		{"name":"more","type":{"type":"array","items":"R"}}`))
	good := r.json(f, 1, "", `{"id":1,"note":"n","m":{"a":1.5,"b":[true]},"d":-1.25,"e":"B","more":[{"id":2,"m":{},"d":0,"e":"A","more":[]}]}`)
	f.Add(good.Data[5:])
	d := decode.New(r, decode.Options{})
	f.Fuzz(func(t *testing.T, payload []byte) { between(t, d, good, framed(1, payload)) })
}

func FuzzProtobuf(f *testing.F) {
	r := registryOf(f, schema.Protobuf, orderProto)
	good := r.json(f, 1, "", `{"id":1,"sizes":[1,2],"lines":{"1":{"item":"a"}},"voucher":{},"at":"2026-01-01T00:00:00Z","took":"1s","tip":1,`+
		`"extra":{"a":[1]},"parent":{"card":"c"}}`)
	good.Data = good.Data[7:]
	f.Add(good.Data)
	d := decode.New(r, decode.Options{Subject: "s"})
	f.Fuzz(func(t *testing.T, payload []byte) {
		if !between(t, d, good, decode.Record{Data: payload}) {
			return
		}
		// What the library makes of the record decodes to the same. It also checks values that a later one replaces, so it may refuse.
		message := dynamicpb.NewMessage(r.schemas[0].Protobuf.Messages().ByName("Order"))
		if proto.Unmarshal(payload, message) == nil {
			canonical, err := proto.MarshalOptions{}.MarshalAppend([]byte{}, message)
			require.NoError(t, err)
			require.JSONEq(t, printed(t, d, decode.Record{Data: canonical}), printed(t, d, decode.Record{Data: payload}))
		}
	})
}

func FuzzJSON(f *testing.F) {
	const text = `{"id":1,"at":"2026-01-02T03:04:05Z","tags":["a"],"counts":{"x":1e3},"o":{"\u00e9":[{"b":null,"c":true}]}}`
	r := registryOf(f, schema.JSON, orderJSONSchema)
	f.Add([]byte(text), []byte(` [1, "x"] `))
	f.Fuzz(func(t *testing.T, a, b []byte) {
		d := decode.New(r, decode.Options{})
		out := decodeAll(t, d, plain(text)[0], decode.Record{Data: a}, decode.Record{Data: b}, framed(1, a), framed(1, b), plain(text)[0])
		require.Equal(t, byte('{'), out.records[0][0], out.records[0])
		require.Equal(t, byte('{'), out.records[5][0], out.records[5])
		_ = d.Check(t.Context(), "s", framed(1, a)) // must not panic
	})
}
