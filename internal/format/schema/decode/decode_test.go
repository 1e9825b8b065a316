package decode_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"uuid"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
)

// registry has one subject, whose versions have the ids 1, 2 and so on.
type registry struct {
	schemas []*schema.Schema
	down    bool
	lookups int
}

func registryOf(t testing.TB, format schema.Format, texts ...string) *registry {
	r := &registry{}
	for _, text := range texts {
		s, err := schema.Parse(schema.Definition{Format: format, Text: text}, nil)
		require.NoError(t, err)
		s.ID, s.GUID = int32(len(r.schemas)+1), uuid.UUID{15: byte(len(r.schemas) + 1)}
		r.schemas = append(r.schemas, s)
	}
	return r
}

func (r *registry) ByID(_ context.Context, id int32) (*schema.Schema, error) {
	r.lookups++
	if r.down {
		return nil, errors.New("connection refused")
	}
	if id < 1 || int(id) > len(r.schemas) {
		return nil, schema.ErrNotFound
	}
	return r.schemas[id-1], nil
}

func (r *registry) ByGUID(ctx context.Context, guid uuid.UUID) (*schema.Schema, error) {
	return r.ByID(ctx, int32(guid[15]))
}

func (r *registry) Latest(ctx context.Context, _ string) (*schema.Schema, error) {
	return r.ByID(ctx, int32(len(r.schemas)))
}

func (r *registry) InSubject(_ context.Context, subject string, _ int32) (bool, error) {
	return subject == "s", nil
}

func (r *registry) History(context.Context, string) ([]*schema.Schema, error) {
	return slices.Clone(r.schemas), nil
}

func framed(id int32, payload []byte) decode.Record {
	return decode.Record{Data: append(binary.BigEndian.AppendUint32([]byte{0}, uint32(id)), payload...)}
}

func plain(texts ...string) (records []decode.Record) {
	for _, text := range texts {
		records = append(records, decode.Record{Data: []byte(text)})
	}
	return records
}

func (r *registry) avro(t testing.TB, id int32, value any) decode.Record {
	payload, err := r.schemas[id-1].Avro.Encode(value)
	require.NoError(t, err)
	return framed(id, payload)
}

// outcome has, for each record, its row as JSON, "error: " and a reason, or nothing; and the columns of each run.
type outcome struct {
	records, columns []string
}

func decodeAll(t testing.TB, d *decode.Decoder, records ...decode.Record) outcome {
	out := outcome{records: make([]string, len(records))}
	for done := 0; done < len(records); {
		run, err := d.Next(context.Background(), records[done:])
		require.NoError(t, err)
		require.Positive(t, run.Count)
		for _, f := range run.Failures {
			out.records[done+f.Index] = "error: " + f.Err.Error()
		}
		for row, at := range run.Index {
			out.records[done+int(at)] = string(arrowtext.AppendJSONRow(nil, run.Rows, row))
		}
		if run.Rows != nil {
			require.NoError(t, array.ValidateRecordFull(run.Rows))
			require.EqualValues(t, len(run.Index), run.Rows.NumRows())
			var columns []string
			for _, f := range run.Rows.Schema().Fields() {
				columns = append(columns, f.Name+" "+arrowtext.FormatType(f.Type))
			}
			out.columns = append(out.columns, strings.Join(columns, ", "))
		}
		done += run.Count
	}
	return out
}

func printed(t testing.TB, d *decode.Decoder, r decode.Record) string {
	text, err := d.AppendJSON(context.Background(), nil, r)
	require.NoError(t, err)
	return string(text)
}

func recordOf(fields string) string {
	return fmt.Sprintf(`{"type":"record","name":"R","namespace":"shop","fields":[%s]}`, fields)
}

const idField, noteField = `{"name":"id","type":"long"}`, `{"name":"note","type":["null","string"]}`

func TestARunEndsWhereTheSchemaChangesAndSurvivesBadRecords(t *testing.T) {
	r := registryOf(t, schema.Avro, recordOf(idField), recordOf(idField+","+noteField))
	good := r.avro(t, 2, map[string]any{"id": 3, "note": "three"})
	out := decodeAll(t, decode.New(r, decode.Options{}),
		r.avro(t, 1, map[string]any{"id": 1}), decode.Record{}, framed(9, []byte{2}), r.avro(t, 1, map[string]any{"id": 2}),
		good, decode.Record{Data: good.Data[:len(good.Data)-1]}, plain("hello")[0], good, plain(`{"id":4}`)[0])
	require.Equal(t, []string{
		`{"id":1}`, "", "error: schema not found: the registry has no schema 9", `{"id":2}`, `{"id":3,"note":"three"}`,
		`error: does not fit avro schema 2: field "note": a value declares 5 bytes, and 4 are left`,
		`error: invalid JSON: "hello"`, `{"id":3,"note":"three"}`, `{"id":4}`,
	}, out.records)
	require.Equal(t, []string{"id int64", "id int64, note string", "id int64"}, out.columns)
}

func TestTheSchemaComesFromAHeaderOrASubject(t *testing.T) {
	r := registryOf(t, schema.Avro, `"string"`, recordOf(idField))
	headers := []batch.RecordHeader{
		{Key: "__key_schema_id", Value: append([]byte{1}, r.schemas[0].GUID[:]...)},
		{Key: "__value_schema_id", Value: framed(2, nil).Data},
	}
	require.Equal(t, []string{`{"key":"a"}`}, decodeAll(t, decode.New(r, decode.Options{Key: true}), decode.Record{Data: []byte("\x02a"), Headers: headers}).records)
	require.Equal(t, []string{`{"id":0}`}, decodeAll(t, decode.New(r, decode.Options{}), decode.Record{Data: []byte{0}, Headers: headers}).records)
	require.Equal(t, []string{`{"id":1}`}, decodeAll(t, decode.New(r, decode.Options{Subject: "s"}), plain("\x02")...).records)
}

func TestAGivenFormatRefusesOthers(t *testing.T) {
	r := registryOf(t, schema.Avro, recordOf(idField))
	out := decodeAll(t, decode.New(r, decode.Options{Format: decode.Protobuf}), framed(1, []byte{2}), plain(`{}`)[0])
	require.Contains(t, out.records[0], "schema 1 is avro, not protobuf")
	require.Contains(t, out.records[1], "has no schema id")
	for _, format := range []decode.Format{decode.Auto, decode.JSON} {
		require.Equal(t, []string{`{"a":1}`}, decodeAll(t, decode.New(r, decode.Options{Format: format}), framed(77, []byte(`{"a":1}`))).records)
	}
}

func TestAnUnavailableRegistryFailsNoRecord(t *testing.T) {
	r := registryOf(t, schema.Avro, recordOf(idField))
	d, records := decode.New(r, decode.Options{}), []decode.Record{plain(`{"id":1}`)[0], framed(1, []byte{2})}
	r.down = true
	run, err := d.Next(t.Context(), records)
	require.NoError(t, err)
	require.Equal(t, 1, run.Count)
	require.Empty(t, run.Failures)
	_, err = d.Next(t.Context(), records[1:])
	require.ErrorIs(t, err, decode.ErrRegistry)
	r.down = false
	require.Equal(t, []string{`{"id":1}`}, decodeAll(t, d, records[1]).records)
}

func TestAnUnknownIDIsAskedForOncePerCall(t *testing.T) {
	r := registryOf(t, schema.Avro)
	d := decode.New(r, decode.Options{})
	decodeAll(t, d, framed(1, []byte{2}), framed(1, []byte{2}))
	require.Equal(t, 1, r.lookups)
	r.schemas = registryOf(t, schema.Avro, `"long"`).schemas
	require.Equal(t, []string{`{"value":1}`}, decodeAll(t, d, framed(1, []byte{2})).records)
}

func TestARunEndsAtItsSizeLimit(t *testing.T) {
	records := plain(strings.Split(strings.Repeat(`{"a":"0123456789"} `, 100), " ")[:100]...)
	run, err := decode.New(nil, decode.Options{MaxBytes: 200}).Next(t.Context(), records)
	require.NoError(t, err)
	require.Less(t, run.Count, 20)
}

func columns(t testing.TB, text string) []arrow.Field {
	s, err := arrowtext.ParseSchema(text)
	require.NoError(t, err)
	return s.Fields()
}
