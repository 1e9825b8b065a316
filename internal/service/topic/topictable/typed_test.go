package topictable

import (
	"context"
	"encoding/binary"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
	registered "github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/registry"
	"github.com/tidemark-io/tidemark/internal/service/registry/registrytest"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// typedRig has the topic "t", and callers who see every subject.
type typedRig struct {
	t        *testing.T
	registry *registry.Registry
}

func newTypedRig(t *testing.T) *typedRig {
	return &typedRig{t: t, registry: registry.New(registrytest.Log(t, meta.NewestLevel), 0)}
}

// register returns the prefix of a schema's records.
func (r *typedRig) register(subject string, format registered.Format, text string) string {
	e, _, err := r.registry.Register(r.t.Context(), registered.Version{Subject: subject, Format: format, Text: text}, false)
	require.NoError(r.t, err)
	return string(binary.BigEndian.AppendUint32([]byte{0}, uint32(e.ID)))
}

// read returns the text of each column for one value.
func (r *typedRig) read(ctx context.Context, value string) map[string]string {
	s := topics{schemas: r.registry, sees: func(context.Context, string) bool { return true }}
	view, err := s.typedView(ctx, "t", latestView)
	require.NoError(r.t, err)
	rows, err := view.decode(ctx, r.recordOf(value))
	require.NoError(r.t, err)
	row := map[string]string{}
	for i, column := range rows.Columns() {
		row[rows.ColumnName(i)] = column.ValueStr(0)
	}
	return row
}

func (r *typedRig) recordOf(value string) arrow.RecordBatch {
	builder := batch.NewBuilder(batch.BuilderOptions{})
	builder.Add(0, nil, []byte(value))
	b, err := builder.Build()
	require.NoError(r.t, err)
	rows := rowBuilder{RecordBuilder: array.NewRecordBuilder(memory.DefaultAllocator, schema), to: 1}
	require.NoError(r.t, rows.addBatch(r.t.Context(), b, false))
	return rows.NewRecordBatch()
}

func TestARelayedReadDecodesOnlyByTheTopicsOwnSubjects(t *testing.T) {
	r := newTypedRig(t)
	own := r.register("t-value", registered.Avro, `{"type":"record","name":"R","fields":[{"name":"n","type":"long"}]}`)
	other := r.register("secret-value", registered.Avro, `{"type":"record","name":"R","fields":[{"name":"n","type":"long"},{"name":"salary","type":"long"}]}`)
	require.Equal(t, "1", r.read(t.Context(), other+"\x02\x04")["n"])

	relayed := auth.NewContext(t.Context(), &auth.Session{Node: true})
	require.Equal(t, "1", r.read(relayed, own+"\x02")["n"])
	for _, value := range []string{"\x02\x04", "\x02"} { // the second ends before the hidden field
		row := r.read(relayed, other+value)
		require.Equal(t, array.NullValueStr, row["n"])
		require.Contains(t, row["_error"], "needs Describe")
		require.NotContains(t, row["_error"], "salary")
	}
	require.NotContains(t, r.read(relayed, own+"\x02"), "_warning")
}

func TestARowWithACutTimeHasAWarningAndNoError(t *testing.T) {
	r := newTypedRig(t)
	id := r.register("t-value", registered.JSON, `{"type":"object","properties":{"at":{"type":"string","format":"date-time"}}}`)
	const fine = `{"at":"2026-01-31T08:00:00.000001001Z"}`
	exact, cut := r.read(t.Context(), id+`{"at":"2026-01-31T08:00:00.000001Z"}`), r.read(t.Context(), id+fine)
	require.Equal(t, array.NullValueStr, exact["_warning"])
	exact["_warning"] = cutWarning
	require.Equal(t, exact, cut)
}
