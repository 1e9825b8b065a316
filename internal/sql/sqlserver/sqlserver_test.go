package sqlserver

import (
	"fmt"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/metadata"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
)

func TestJavaClientsInAnUnknownZoneGetTimesAsText(t *testing.T) {
	stored := arrowtest.Schema("at timestamp(s, Europe/Oslo), day date")
	ctx := metadata.NewIncomingContext(t.Context(), metadata.Pairs("user-agent", "grpc-java-netty/1.71"))
	var got []string
	send, err := toClientTypes(ctx, stored, func(sent arrow.RecordBatch) error {
		got = []string{sent.Column(0).(*array.String).Value(0), sent.Column(1).(*array.String).Value(0)}
		return nil
	})
	require.NoError(t, err)
	require.NoError(t, send(arrowtest.Rows(t, stored, `[60, 1]`)))
	require.Equal(t, []string{"1970-01-01T00:01:00Z", "1970-01-02"}, got)
}

func TestOnlyJavaClientsGetOtherTypesWithTheSameValues(t *testing.T) {
	rows := func(schema *arrow.Schema) arrow.RecordBatch {
		const text = `[{}, {"n": 200, "in": [{"big": "18446744073709551615", "at": 1000}, null]}]`
		batch, _, err := array.RecordFromJSON(memory.DefaultAllocator, schema, strings.NewReader(text))
		require.NoError(t, err)
		return batch.NewSlice(1, 2)
	}
	stored := arrowtest.Schema("n uint8, in list<struct<big uint64, at timestamp(ms, Europe/Oslo)>>")
	for agent, want := range map[string]*arrow.Schema{
		"grpc-go/1.70":         stored,
		"grpc-java-netty/1.71": arrowtest.Schema("n int16, in list<struct<big decimal(20, 0), at timestamp(ms)>>"),
	} {
		var got arrow.RecordBatch
		ctx := metadata.NewIncomingContext(t.Context(), metadata.Pairs("user-agent", agent, jvmZoneHeader, "UTC"))
		send, err := toClientTypes(ctx, stored, func(sent arrow.RecordBatch) error {
			sent.Retain()
			got = sent
			return nil
		})
		require.NoError(t, err)
		require.NoError(t, send(rows(stored)))
		require.Equal(t, fmt.Sprint(rows(want)), fmt.Sprint(got), agent)
	}
}
