package decode_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
)

const orderJSONSchema = `{"$schema":"https://json-schema.org/draft/2020-12/schema","type":"object","required":["id"],"properties":{
	"id":{"type":"integer","minimum":1},
	"at":{"type":["string","null"],"format":"date-time"},
	"ship to/%":{"oneOf":[{"type":"null"},{"$ref":"#/$defs/place"}]},
	"tags":{"type":"array","items":{"enum":["a","b"]}},
	"counts":{"type":"object","additionalProperties":{"type":"number"}},
	"any":{"type":["string","integer"]},
	"parent":{"$ref":"#"}},
	"$defs":{"place":{"allOf":[{"properties":{"zip":{"type":"string"},"city":{"type":"string"}}},{"properties":{"since":{"type":"string","format":"date"}}}]}}}`

func TestJSONSchemaTypes(t *testing.T) {
	d := decode.New(registryOf(t, schema.JSON, orderJSONSchema), decode.Options{})
	out := decodeAll(t, d,
		framed(1, []byte(`{"id":1,"at":"2026-01-02T03:04:05.123456789+01:00","ship to/%":{"zip":"01"},"counts":{"x":1},"any":"5","parent":{"id":2}}`)),
		framed(1, []byte(`{"id":"x"}`)), framed(1, []byte(`{"id":2,"undeclared":true}`)))
	const declared = "id int64, at timestamp(ns, UTC), ship to/% struct<zip string, city string, since date>, tags list<string>, " +
		"counts map<string, float64>, any string, parent string"
	require.Equal(t, []string{declared + ", undeclared bool"}, out.columns)
	require.Equal(t, `{"id":1,"at":"2026-01-02T02:04:05.123456789Z","ship to/%":{"zip":"01","city":null,"since":null},"tags":null,`+
		`"counts":{"x":1.0},"any":"\"5\"","parent":"{\"id\":2}","undeclared":null}`, out.records[0])
	require.Equal(t, `error: does not fit json-schema schema 1: field "id": "x" is not a valid int64`, out.records[1])
}

func TestJSONSchemaOfKafkaConnect(t *testing.T) {
	r := registryOf(t, schema.JSON, `{"type":"object","title":"db.Value","properties":{
		"raw":{"connect.index":2,"type":"string","connect.type":"bytes"},
		"day":{"connect.index":1,"oneOf":[{"type":"null"},{"type":"integer","title":"io.debezium.time.Date","connect.type":"int32"}]},
		"sum":{"connect.index":0,"type":"number","title":"org.apache.kafka.connect.data.Decimal","connect.parameters":{"scale":"2"}}}}`)
	d, record := decode.New(r, decode.Options{}), framed(1, []byte(`{"sum":1.1}`))
	require.Equal(t, []string{"sum decimal(38, 2), day int64, raw binary"}, decodeAll(t, d, record).columns)
	run, err := d.Next(t.Context(), []decode.Record{record})
	require.NoError(t, err)
	require.Equal(t, map[string]string{"connect.name": "io.debezium.time.Date", "connect.type": "int32"}, run.Rows.Schema().Field(1).Metadata.ToMap())
}

func TestCheckAppliesTheWholeSchemaAndTheSubject(t *testing.T) {
	d := decode.New(registryOf(t, schema.JSON, orderJSONSchema), decode.Options{})
	good := framed(1, []byte(`{"id":1}`))
	require.NoError(t, d.Check(t.Context(), "s", good))
	require.NoError(t, d.Check(t.Context(), "s", decode.Record{}))
	require.ErrorContains(t, d.Check(t.Context(), "other", good), "not a version of the subject")
	for reason, record := range map[string]decode.Record{
		"at '/id': minimum":     framed(1, []byte(`{"id":0}`)),
		"missing property 'id'": framed(1, []byte(`{}`)),
		"out of range":          framed(1, []byte(`{"id":1e999999999}`)),
		"has no schema id":      plain(`{"id":1}`)[0],
		"has no schema 2":       framed(2, []byte(`{"id":1}`)),
	} {
		require.ErrorContains(t, d.Check(t.Context(), "s", record), reason)
	}
}
