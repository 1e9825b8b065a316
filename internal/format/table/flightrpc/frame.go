// Package flightrpc is the transport that the table client and the Flight server share: a gRPC codec that does not copy
// batches, connections to nodes, and the client side of each call.
package flightrpc

import (
	"bytes"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/flight"
	"google.golang.org/grpc/encoding"
	grpcproto "google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/tidemark-io/tidemark/internal/base/bufpool"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Frame is a FlightData message to send. gRPC reads the body after SendMsg has returned, so it must never change.
type Frame struct {
	Descriptor       *flight.FlightDescriptor
	Header, Metadata []byte
	Body             [][]byte
	// Sent, if set, is called when gRPC has let go of the body. That may never happen on a broken connection.
	Sent func()
}

// onFree is the pool of an empty buffer that ends a message, which gRPC frees after the others.
type onFree func()

func (onFree) Get(n int) *[]byte { return new(make([]byte, n)) }
func (f onFree) Put(*[]byte)     { f() }

// SchemaFrame returns the first frame of a stream.
func SchemaFrame(schema *arrow.Schema) *Frame {
	return &Frame{Header: arrowbatch.SchemaMetadata(schema)}
}

// BatchFrame returns a frame that shares the buffers of m.
func BatchFrame(m arrowbatch.Message, metadata []byte) *Frame {
	return &Frame{Header: m.Metadata(), Metadata: metadata, Body: m.Body()}
}

// Size returns the length of the header and the body.
func (f *Frame) Size() int {
	n := len(f.Header)
	for _, part := range f.Body {
		n += len(part)
	}
	return n
}

// Codec is gRPC's protobuf codec, except that it sends a [Frame] without copying its body and receives the body of
// FlightData with one copy instead of two.
type Codec struct{}

const bodyField = 1000

// Name implements [encoding.CodecV2].
func (Codec) Name() string { return grpcproto.Name }

// Marshal implements [encoding.CodecV2].
func (Codec) Marshal(v any) (mem.BufferSlice, error) {
	f, ok := v.(*Frame)
	if !ok {
		return encoding.GetCodecV2(grpcproto.Name).Marshal(v)
	}
	head, err := proto.Marshal(&flight.FlightData{FlightDescriptor: f.Descriptor, DataHeader: f.Header, AppMetadata: f.Metadata})
	if err != nil {
		return nil, err
	}
	if size := f.Size() - len(f.Header); size > 0 {
		head = protowire.AppendVarint(protowire.AppendTag(head, bodyField, protowire.BytesType), uint64(size))
	}
	out := append(make(mem.BufferSlice, 0, 1+len(f.Body)), mem.SliceBuffer(head))
	for _, part := range f.Body {
		out = append(out, mem.SliceBuffer(part))
	}
	if f.Sent != nil {
		const pooled = 2 << 10 // gRPC does not track smaller buffers
		out = append(out, mem.NewBuffer(new(make([]byte, 0, pooled)), onFree(f.Sent)))
	}
	return out, nil
}

// Unmarshal implements [encoding.CodecV2].
func (Codec) Unmarshal(data mem.BufferSlice, v any) error {
	if d, ok := v.(*flight.FlightData); ok && len(data) > 1 {
		if head, body, ok := cutBody(data); ok {
			err := proto.Unmarshal(head, d)
			d.DataBody = bytes.Join(body, nil)
			return err
		}
	}
	return encoding.GetCodecV2(grpcproto.Name).Unmarshal(data, v)
}

// bodyAlignment is the alignment in bytes of Arrow's buffers.
const bodyAlignment = 8

// NewMessageBuffer takes a buffer from a pool, which may be nil, and returns its last n bytes for a received message. Their end is
// aligned, and so is an Arrow body that ends there.
func NewMessageBuffer(pool *bufpool.Pool, n int) (message, buffer []byte) {
	padding := -n & (bodyAlignment - 1)
	buffer = pool.Get(padding + n)
	return slices.Clip(buffer[padding:]), buffer
}

// UnmarshalInPlace is [Codec.Unmarshal] for a message in a buffer from [NewMessageBuffer]. The body of FlightData may share it.
func UnmarshalInPlace(message []byte, v any) error {
	data := mem.BufferSlice{mem.SliceBuffer(message)}
	if d, ok := v.(*flight.FlightData); ok {
		if head, body, ok := cutBody(data); ok && len(body[0])%bodyAlignment == 0 {
			err := proto.Unmarshal(head, d)
			d.DataBody = body[0]
			return err
		}
	}
	return Codec{}.Unmarshal(data, v)
}

// cutBody splits a message whose body starts in the first buffer and is the last field, as is usual.
func cutBody(data mem.BufferSlice) (head []byte, body [][]byte, ok bool) {
	first := data[0].ReadOnlyData()
	for at := 0; ; {
		number, kind, n := protowire.ConsumeTag(first[at:])
		if number == bodyField && kind == protowire.BytesType {
			size, m := protowire.ConsumeVarint(first[at+n:])
			if m < 0 || size != uint64(data.Len()-at-n-m) {
				return nil, nil, false
			}
			body = append(make([][]byte, 0, len(data)), first[at+n+m:])
			for _, b := range data[1:] {
				body = append(body, b.ReadOnlyData())
			}
			return first[:at], body, true
		}
		_, _, n = protowire.ConsumeField(first[at:])
		if n < 0 {
			return nil, nil, false
		}
		at += n
	}
}

// WithChangeColumn returns the schema of a read that shows change types.
func WithChangeColumn(schema *arrow.Schema) *arrow.Schema {
	return arrow.NewSchema(append(schema.Fields(), arrow.Field{Name: protocol.ChangeColumn, Type: arrow.BinaryTypes.String}), nil)
}
