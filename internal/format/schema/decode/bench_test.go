package decode_test

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
)

// BenchmarkDecode decodes orders of eight fields into Arrow, beside the libraries' decoding of them into Go values.
func BenchmarkDecode(b *testing.B) {
	const records = 1000
	avro := registryOf(b, schema.Avro, recordOf(idField+`,{"name":"customer","type":"string"},{"name":"item","type":"string"},
		{"name":"count","type":"int"},{"name":"price","type":"double"},{"name":"paid","type":"boolean"},
		{"name":"at","type":{"type":"long","logicalType":"timestamp-millis"}},`+noteField))
	protobuf := registryOf(b, schema.Protobuf, `syntax = "proto3"; import "google/protobuf/timestamp.proto"; message Order { int64 id = 1;
		string customer = 2; string item = 3; int32 count = 4; double price = 5; bool paid = 6; google.protobuf.Timestamp at = 7; optional string note = 8; }`)
	inputs := map[string][]decode.Record{}
	for i := range records {
		text := fmt.Sprintf(`{"id":%d,"customer":"customer-%d","item":"item-%d","count":%d,"price":%d.25,"paid":true,`+
			`"at":"2026-01-02T03:04:05.678Z","note":"leave it at the door"}`, 1e6+i, i, i%50, i%9, i)
		inputs["json"] = append(inputs["json"], plain(text)...)
		inputs["avro"] = append(inputs["avro"], avro.json(b, 1, "", text))
		inputs["protobuf"] = append(inputs["protobuf"], protobuf.json(b, 1, "", text))
	}
	run := func(name string, all func()) {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				all()
			}
			b.ReportMetric(float64(b.N)*records/b.Elapsed().Seconds(), "records/s")
		})
	}
	for format, r := range map[string]*registry{"json": avro, "avro": avro, "protobuf": protobuf} {
		d := decode.New(r, decode.Options{})
		run(format+"/v=arrow", func() {
			decoded, err := d.Next(b.Context(), inputs[format])
			require.NoError(b, err)
			require.Len(b, decoded.Index, records)
		})
	}
	for format, library := range map[string]func([]byte, *any) error{
		"json": func(data []byte, v *any) error { return json.Unmarshal(data, v) },
		"avro": func(data []byte, v *any) error { _, err := avro.schemas[0].Avro.Decode(data[5:], v); return err },
	} {
		run(format+"/v=library", func() {
			for _, r := range inputs[format] {
				if err := library(r.Data, new(any)); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
