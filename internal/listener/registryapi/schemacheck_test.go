package registryapi_test

import (
	"context"
	"encoding/binary"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
	"github.com/tidemark-io/tidemark/internal/listener/broker/schemacheck"
	"github.com/tidemark-io/tidemark/internal/service/backend"
)

// registry has the schema "bytes" in the subject orders-value.
type registry struct {
	schema.Source
	err error
}

func (r registry) ByID(context.Context, int32) (*schema.Schema, error) {
	s, err := schema.Parse(schema.Definition{Format: schema.Avro, Text: `"bytes"`}, nil)
	return s, errors.Join(err, r.err)
}

func (registry) InSubject(_ context.Context, subject string, _ int32) (bool, error) {
	return subject == "orders-value", nil
}

func value(size int) []byte {
	return append(binary.AppendVarint([]byte{0, 0, 0, 0, 1}, int64(size)), make([]byte, size)...)
}

// check uses each value as the key too.
func check(t *testing.T, r registry, keys bool, values ...[]byte) error {
	builder := batch.NewBuilder(batch.BuilderOptions{Codec: batch.Zstd})
	for _, v := range values {
		builder.Add(0, v, v)
	}
	b, err := builder.Build()
	require.NoError(t, err)
	topic := &backend.Topic{Name: "orders"}
	topic.Config.KeySchemaValidation, topic.Config.ValueSchemaValidation = keys, true
	return schemacheck.New(r)(t.Context(), topic, b)
}

func TestARefusalNamesTheRecords(t *testing.T) {
	var refusal *batch.ValidationError
	require.ErrorAs(t, check(t, registry{}, false, value(1), value(3)[:7], nil, []byte{}), &refusal)
	require.Equal(t, batch.InvalidRecord, refusal.Kind)
	require.Len(t, refusal.RecordErrors, 2)
	require.Equal(t, []int32{1, 3}, []int32{refusal.RecordErrors[0].Index, refusal.RecordErrors[1].Index})
	require.ErrorContains(t, refusal, `the value of record 1 of the batch is not valid for subject "orders-value"`)
	require.ErrorContains(t, check(t, registry{}, true, value(1)), `the key of record 0 of the batch is not valid for subject "orders-key"`)
}

func TestRecordsThatExpandAreCheckedUpToALimit(t *testing.T) {
	require.NoError(t, check(t, registry{}, false, value(2<<20)))
	require.ErrorContains(t, check(t, registry{}, false, value(2<<20), []byte("x")), "record 1")
	var refusal *batch.ValidationError
	require.ErrorAs(t, check(t, registry{}, false, value(9<<20)), &refusal)
	require.Equal(t, batch.TooLarge, refusal.Kind)
}

func TestAnUnavailableRegistryIsNoRefusal(t *testing.T) {
	err := check(t, registry{err: errors.New("no quorum")}, false, value(1))
	require.ErrorIs(t, err, decode.ErrRegistry)
	require.NotErrorAs(t, err, new(*batch.ValidationError))
}
