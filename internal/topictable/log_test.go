package topictable

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
)

func TestAHugeCompressedRecordIsRefusedBeforeItIsDecompressed(t *testing.T) {
	builder := batch.NewBuilder(batch.BuilderOptions{Codec: batch.LZ4})
	builder.Add(0, nil, make([]byte, maxRecordBytes))
	b, err := builder.Build()
	require.NoError(t, err)
	require.ErrorAs(t, (&rowBuilder{to: 1}).addBatch(b, false), new(*batch.RecordTooLargeError))
}
