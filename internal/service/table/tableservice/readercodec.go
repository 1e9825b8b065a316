package tableservice

import (
	"context"
	"fmt"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// RemoteReader describes a reader outside this process.
type RemoteReader struct {
	// AcceptsZstd is needed because zstd is optional in Arrow. A table's own compression takes precedence over it.
	AcceptsZstd bool
	// AcceptsPlanes and AcceptsPacked mean that the reader takes batches of those codecs as they are stored.
	AcceptsPlanes, AcceptsPacked bool
	// IsOnLoopback means that compressing byte planes again would cost more than sending its bytes.
	IsOnLoopback bool
}

// Refuses reports whether a codec is one of our own that the reader does not know.
func (r RemoteReader) Refuses(codec arrowbatch.Codec) bool {
	return (codec == arrowbatch.Planes && !r.AcceptsPlanes) || (codec == arrowbatch.Packed && !r.AcceptsPacked)
}

// Decode converts a message whose codec the reader refuses, and compresses nothing. The result may alias space, which has
// [arrowbatch.Message.UnpackSpace] bytes.
func (r RemoteReader) Decode(m arrowbatch.Message, space []byte) (arrowbatch.Message, error) {
	if m.Codec == arrowbatch.Packed && r.AcceptsZstd {
		return m.Unpack(space)
	}
	plain, _, err := m.Decompress(space)
	return plain, err
}

type remoteReaderKey struct{}

// WithRemoteReader makes the scans under ctx compress their batches for a reader. They also leave our own codecs on batches
// that need no compressing, since the listener decodes those into its own buffers with [RemoteReader.Decode]. They wait for the
// memory of large batches.
func WithRemoteReader(ctx context.Context, reader RemoteReader) context.Context {
	return context.WithValue(withRank(ctx, newRank()), remoteReaderKey{}, reader)
}

// readableOutput returns the output for a scan of t, which is nil for a topic.
func readableOutput(ctx context.Context, t *tablecatalog.Table, out Output) Output {
	reader, isRemote := ctx.Value(remoteReaderKey{}).(RemoteReader)
	if !isRemote || t == nil || (reader.AcceptsPlanes && reader.AcceptsPacked) {
		return out
	}
	chosen, _ := arrowbatch.ParseCodec(t.Options.Compression) // the catalog has checked it
	switch {
	case chosen != arrowbatch.None:
		return recompressing{Output: out, from: reader.Refuses, to: chosen}
	case t.Options.Compression != "":
		return out
	case !reader.AcceptsZstd && !reader.AcceptsPlanes:
		return recompressing{Output: out, from: func(c arrowbatch.Codec) bool { return c == arrowbatch.Zstd }, to: arrowbatch.None}
	case reader.IsOnLoopback || reader.AcceptsPlanes:
		return out
	}
	// Packed columns are left out: they replace zstd as the default of writers, whose scans must not take more CPU for that.
	return recompressing{Output: out, from: func(c arrowbatch.Codec) bool { return c == arrowbatch.Planes }, to: arrowbatch.Zstd}
}

// recompressing gives the batches of some codecs another.
type recompressing struct {
	Output
	from func(arrowbatch.Codec) bool
	to   arrowbatch.Codec
}

func (o recompressing) Send(b Batch) (err error) {
	if o.from(b.Codec) {
		b.Message, err = b.Recompress(o.to)
	}
	if err != nil {
		return fmt.Errorf("%w: at offset %d: %w", logtablet.ErrDataLoss, b.Info.BaseOffset, err)
	}
	return o.Output.Send(b)
}
