package tableservice

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
)

type withoutZstdKey struct{}

// WithoutZstd marks the scans under ctx as those of a reader that may lack zstd, which is optional in Arrow. They get no zstd from a
// table whose owner did not ask for compression.
func WithoutZstd(ctx context.Context) context.Context {
	return context.WithValue(ctx, withoutZstdKey{}, true)
}

// readableOutput returns the output for a scan of t, which is nil for a topic.
func readableOutput(ctx context.Context, t *tablecatalog.Table, out Output) Output {
	if ctx.Value(withoutZstdKey{}) == nil || t == nil || t.Options.Compression != "" {
		return out
	}
	return withoutZstd{out}
}

// withoutZstd decompresses zstd batches.
type withoutZstd struct{ Output }

func (o withoutZstd) Send(b Batch) (err error) {
	if b.Codec == arrowbatch.Zstd {
		b.Message, err = b.Recompress(arrowbatch.None)
	}
	if err != nil {
		return err
	}
	return o.Output.Send(b)
}
