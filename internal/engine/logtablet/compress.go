package logtablet

import (
	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/base/failing"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
)

const (
	// largeMessageBytes is the size from which rows are compressed before the write-ahead log. Smaller batches wait for their upload,
	// which spares their writers and tail readers the delay.
	largeMessageBytes = 64 << 10
	// Rows stay uncompressed unless they shrink by one part in savingFraction, since every read pays for decompressing them.
	savingFraction = 8
)

// CompressLarge returns the message to put into a batch for this tablet: m itself, unless that is uncompressed, large and shrinks.
// Writers must call it, since the upload compresses only small batches. A message that is too large for a batch stays so.
func (t *Tablet) CompressLarge(m arrowbatch.Message, schemaID int16) arrowbatch.Message {
	size := m.Size()
	if size < largeMessageBytes || size > arrowbatch.MaxBytes {
		return m
	}
	codec, schema := t.codecFor(m, schemaID)
	saving := size / savingFraction
	if codec == arrowbatch.None || !m.MaySave(schema, codec, saving/2) { // half, since it is an estimate
		return m
	}
	compressed, err := m.Compress(schema, codec)
	if err != nil || compressed.Size() > size-saving {
		return m
	}
	return compressed
}

// CompressLargeBatch is [Tablet.CompressLarge] for a verified batch that a writer has encoded.
func (t *Tablet) CompressLargeBatch(b arrowbatch.Batch) arrowbatch.Batch {
	if len(b) < largeMessageBytes {
		return b
	}
	m, err := b.Message()
	if err != nil || !b.IsReproducible(m) {
		return b
	}
	compressed := t.CompressLarge(m, b.Header().SchemaID)
	if compressed.Codec == m.Codec {
		return b
	}
	assembled, err := arrowbatch.Assemble(b.Header(), compressed, b.Changes())
	if err != nil {
		return b
	}
	return assembled
}

// compressSmall is the [stream.Rewrite] of a tablet. A large batch that is still uncompressed has already failed to shrink.
func (t *Tablet) compressSmall(payload []byte) []byte {
	if len(payload) < arrowbatch.MinCompressedBytes {
		return nil
	}
	b := arrowbatch.Batch(payload)
	m, err := b.Message()
	if err != nil || m.Size() >= largeMessageBytes {
		return nil
	}
	codec, schema := t.codecFor(m, b.Header().SchemaID)
	if codec == arrowbatch.None || !b.IsReproducible(m) {
		return nil
	}
	var compressed arrowbatch.Batch
	err = failing.Guard(nil, func() (err error) { // the upload has the batches of all tables, and stores this one as it is
		compressed, err = b.Compress(schema, codec)
		return err
	})
	if err != nil || len(compressed) > len(b)-len(b)/savingFraction {
		return nil
	}
	return compressed
}

// codecFor returns [arrowbatch.None] for a message that is to stay as it is.
func (t *Tablet) codecFor(m arrowbatch.Message, schemaID int16) (arrowbatch.Codec, *arrow.Schema) {
	if m.Codec != arrowbatch.None || t.o.BackgroundCodec == nil {
		return arrowbatch.None, nil
	}
	schema := t.o.Schema(schemaID)
	if schema == nil {
		return arrowbatch.None, nil
	}
	return t.o.BackgroundCodec(), schema
}
