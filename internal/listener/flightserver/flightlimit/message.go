package flightlimit

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// transport is the part of gRPC's server stream below its message parser. gRPC promises no such methods. If an upgrade changes
// them, calls go through [Receiver.receiveParsed], and a test fails.
type transport interface {
	ReadMessageHeader(header []byte) error
	Read(n int) (mem.BufferSlice, error)
	RecvCompress() string
	WriteStatus(*status.Status) error
}

// chunkBytes is how much of a message is read at a time. A longer message is moved into one buffer as it arrives, so that it is
// never in memory twice.
const chunkBytes = 1 << 20

// header precedes each gRPC message.
type header struct {
	compressed bool
	size       int64
}

// RecvMsg implements grpc.ServerStream.
func (r *Receiver) RecvMsg(m any) error {
	budgets, limit, tooLarge := r.begin()
	if r.transport == nil {
		return r.receiveParsed(m, budgets, limit, tooLarge)
	}
	h, err := r.readHeader()
	switch {
	case errors.Is(err, io.EOF) && r.single:
		return errNoRequest
	case err != nil:
		return err
	case h.size > int64(limit):
		return status.Errorf(tooLarge, "a message of %d bytes, the limit is %d", h.size, limit)
	}
	size := int(h.size)
	if err := r.acquire(budgets.forSize(size), size); err != nil {
		return err
	}
	if h.compressed || size > chunkBytes || r.pool != nil {
		err = r.receiveWhole(m, h, budgets, limit, tooLarge)
	} else {
		err = r.receiveChunk(m, size)
	}
	if err != nil || !r.single {
		return err
	}
	if _, err = r.readHeader(); err == nil {
		return status.Error(codes.InvalidArgument, "the call has more than one request")
	} else if !errors.Is(err, io.EOF) {
		return err
	}
	return nil
}

// receiveParsed is the fallback, with only gRPC's public interface. The limits and budgets are the same, but they apply to a
// message that is already in memory, so each call can hold one message of the largest size beyond them.
func (r *Receiver) receiveParsed(m any, budgets *budgets, limit int, tooLarge codes.Code) error {
	err := r.ServerStream.RecvMsg(m)
	if errors.Is(err, io.EOF) && r.single {
		return errNoRequest
	}
	if err != nil {
		return err
	}
	message, _ := m.(proto.Message)
	size := proto.Size(message)
	if size > limit {
		return status.Errorf(tooLarge, "a message of %d bytes, the limit is %d", size, limit)
	}
	return r.acquire(budgets.forSize(size), size)
}

// begin returns the budgets of the next message, its size limit and the code for exceeding that.
func (r *Receiver) begin() (b *budgets, limit int, tooLarge codes.Code) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.batches == nil {
		return &r.limiter.documents, r.maxDocument, codes.InvalidArgument
	}
	r.message++
	return r.batches, protocol.MaxMessageBytes, codes.ResourceExhausted
}

// readHeader returns io.EOF when the client has finished.
func (r *Receiver) readHeader() (header, error) {
	defer r.watchStall()()
	var b [5]byte
	if err := r.transport.ReadMessageHeader(b[:]); errors.Is(err, io.EOF) {
		return header{}, io.EOF
	} else if err != nil {
		return header{}, readError(err)
	}
	if b[0] > 1 {
		return header{}, status.Errorf(codes.InvalidArgument, "unknown message format %d", b[0])
	}
	return header{b[0] == 1, int64(binary.BigEndian.Uint32(b[1:]))}, nil
}

// read returns n bytes, which the caller frees.
func (r *Receiver) read(n int) (mem.BufferSlice, error) {
	defer r.watchStall()()
	data, err := r.transport.Read(n)
	return data, readError(err)
}

func readError(err error) error {
	if _, ok := status.FromError(err); ok {
		return err
	}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return status.Error(codes.InvalidArgument, "the stream ends inside a message")
	}
	return status.Error(codes.Unavailable, err.Error())
}

func (r *Receiver) receiveChunk(m any, size int) error {
	data, err := r.read(size)
	if err != nil {
		return err
	}
	defer data.Free()
	return malformed(flightrpc.Codec{}.Unmarshal(data, m))
}

func (r *Receiver) receiveWhole(m any, h header, budgets *budgets, limit int, tooLarge codes.Code) error {
	message, buffer := flightrpc.NewMessageBuffer(r.pool, int(h.size))
	for rest := message; len(rest) > 0; {
		data, err := r.read(min(len(rest), chunkBytes))
		if err != nil {
			return err
		}
		rest = rest[data.CopyTo(rest):]
		data.Free()
	}
	if !h.compressed {
		r.keepBuffer(buffer)
		return malformed(flightrpc.UnmarshalInPlace(message, m))
	}
	// The message is decompressed twice: first only to learn how much memory to wait for.
	var size int64
	err := r.decompress(message, func(from io.Reader) (err error) {
		size, err = io.Copy(io.Discard, io.LimitReader(from, int64(limit)+1))
		return err
	})
	if err != nil {
		return err
	}
	if size > int64(limit) {
		return status.Errorf(tooLarge, "a message of more than %d bytes after decompression", limit)
	}
	if err := r.acquire(budgets.decompressed, int(size)); err != nil {
		return err
	}
	plain, plainBuffer := flightrpc.NewMessageBuffer(r.pool, int(size))
	err = r.decompress(message, func(from io.Reader) error {
		_, err := io.ReadFull(from, plain)
		return err
	})
	if err != nil {
		return err
	}
	r.pool.Put(buffer)
	r.keepBuffer(plainBuffer)
	return malformed(flightrpc.UnmarshalInPlace(plain, m))
}

// keepBuffer keeps a pooled buffer for [Receiver.TakeBuffer].
func (r *Receiver) keepBuffer(buffer []byte) {
	if r.pool != nil {
		r.buffer = buffer
	}
}

// decompress passes the content of a compressed message to use.
func (r *Receiver) decompress(message []byte, use func(io.Reader) error) error {
	compressor := encoding.GetCompressor(r.transport.RecvCompress())
	if compressor == nil {
		return status.Error(codes.InvalidArgument, "a compressed message in a call without grpc-encoding")
	}
	from, err := compressor.Decompress(bytes.NewReader(message))
	if err != nil {
		return malformed(err)
	}
	if closer, ok := from.(io.Closer); ok {
		defer func() { _ = closer.Close() }() // it only returns the decompressor to its pool
	}
	return malformed(use(from))
}

func malformed(err error) error {
	if err == nil {
		return nil
	}
	return status.Errorf(codes.InvalidArgument, "malformed message: %v", err)
}
