package flightserver

import (
	"cmp"
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/flight"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/base/bufpool"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/listener/flightserver/flightlimit"
)

// firstMessageTimeout ends a call that never says what it wants.
const firstMessageTimeout = 20 * time.Second

// moreTimeout is about how long a message takes that the client has already sent.
const moreTimeout = 10 * time.Millisecond

var errNoSchema = invalid("the client sent no schema")

var errNoMemory = status.Error(codes.ResourceExhausted, "no memory is free to decompress the batch; send smaller batches")

// inbox receives a client's messages in a goroutine, so that waiting for one can be interrupted. The goroutine reads only
// when it is asked to, and ends with the call.
type inbox struct {
	service  *service
	stream   grpc.ServerStream
	receiver *flightlimit.Receiver
	wanted   chan struct{}
	messages chan message
	asked    bool  // for a message that was not taken yet
	err      error // that ended the messages
	decoder  *arrowbatch.StreamDecoder
	pool     *bufpool.Pool // nil unless reuseBuffers was called
	// takePacked, unless nil, is offered each message of packed columns before it is decoded, and reports whether it has handled that.
	takePacked func(m arrowbatch.Message, metadata []byte) (bool, error)
}

// message is the result of one read.
type message struct {
	*flight.FlightData
	buffer  []byte // from the pool, or nil; the body may alias it
	release func() // of its share of memory
	err     error
}

// receive returns the inbox of a call and its first message.
func (s *service) receive(ctx context.Context, stream grpc.ServerStream) (*inbox, *flight.FlightData, error) {
	in := &inbox{
		service: s, stream: stream, receiver: flightlimit.FromContext(ctx), wanted: make(chan struct{}, 1), messages: make(chan message, 1),
	}
	go in.read()
	ctx, cancel := context.WithTimeoutCause(ctx, firstMessageTimeout, status.Error(codes.DeadlineExceeded, "the client sent no descriptor"))
	defer cancel()
	first, err := in.next(ctx)
	if errors.Is(err, io.EOF) {
		err = invalid("the client sent no descriptor")
	}
	return in, first.FlightData, err
}

func (in *inbox) read() {
	for {
		select {
		case <-in.wanted:
		case <-in.stream.Context().Done():
			return
		}
		data := new(flight.FlightData)
		err := in.stream.RecvMsg(data)
		release := in.receiver.Last()
		if err != nil {
			release()
		}
		in.messages <- message{data, in.receiver.TakeBuffer(), release, err} // there is space for the one that was asked for
	}
}

// readAhead starts to receive the next message.
func (in *inbox) readAhead() {
	if !in.asked && in.err == nil {
		in.asked = true
		in.wanted <- struct{}{}
	}
}

// hasMore waits a moment for the next message, and reports whether it has come. The end of the stream is none.
func (in *inbox) hasMore() bool {
	in.readAhead()
	select {
	case m := <-in.messages:
		in.messages <- m
		return m.err == nil && m.DataHeader != nil
	case <-time.After(moreTimeout):
		return false
	}
}

func (in *inbox) next(ctx context.Context) (message, error) {
	if in.err != nil {
		return message{}, in.err
	}
	in.readAhead()
	select {
	case m := <-in.messages:
		in.asked, in.err = false, m.err
		return m, m.err
	case <-ctx.Done():
		return message{}, context.Cause(ctx)
	}
}

// discard drops all further messages, so that a client that only writes gets to read its error.
func (in *inbox) discard() {
	for {
		m, err := in.next(in.stream.Context())
		if err != nil {
			return
		}
		m.release()
	}
}

// schema reads the stream's schema, which is in its first message or follows it.
func (in *inbox) schema(ctx context.Context, data *flight.FlightData) (_ *arrow.Schema, err error) {
	for len(data.DataHeader) == 0 {
		m, err := in.next(ctx)
		if errors.Is(err, io.EOF) {
			return nil, errNoSchema
		} else if err != nil {
			return nil, err
		}
		data = m.FlightData
	}
	if in.decoder, err = arrowbatch.NewStreamDecoder(data.DataHeader); err != nil {
		return nil, err
	}
	return in.decoder.Schema(), nil
}

// input is a validated batch from a client.
type input struct {
	rows     arrow.RecordBatch
	received arrowbatch.Received
	metadata []byte
	release  func() // of its share of memory; a handler calls it early if it goes on to wait for the client
}

// reuseBuffers limits the life of each batch: once its handler has returned nil, the rows are overwritten. Call it before each.
func (in *inbox) reuseBuffers() {
	in.pool = in.service.buffers
	in.receiver.UsePool(in.pool)
}

// each calls handle for every batch until the client has finished. The call must be authorized. If its batches are for one
// bucket, handle must not wait for another node.
func (in *inbox) each(ctx context.Context, oneBucket bool, handle func(input) error) error {
	scope := flightlimit.Table
	if oneBucket {
		scope = flightlimit.Bucket
	}
	in.receiver.AdmitBatches(scope)
	for {
		data, err := in.next(ctx)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			err = in.decode(ctx, data, handle)
		}
		if err != nil {
			return cmp.Or(context.Cause(ctx), err)
		}
	}
}

// decode owns the buffers of a message. After an error it leaves them to the garbage collector, since the error may refer to them.
func (in *inbox) decode(ctx context.Context, data message, handle func(input) error) error {
	defer data.release()
	release := data.release
	if len(data.DataHeader) == 0 {
		return invalid("a message without a record batch")
	}
	m, err := arrowbatch.ParseMessageOrPlanes(data.DataHeader, data.DataBody)
	if err != nil {
		return err
	}
	// Only large expansions wait, so that two nodes that forward batches to each other cannot deadlock.
	if m.DecodedSize() > int64(len(data.DataBody))+routing.BatchBytes {
		share := in.service.decoding.Share(m.DecompressMemory())
		wait, cancel := context.WithTimeoutCause(ctx, flightrpc.CallTimeout/2, errNoMemory)
		defer cancel()
		if err := in.service.decoding.Acquire(wait, share); err != nil {
			return err
		}
		release = sync.OnceFunc(func() {
			in.service.decoding.Release(share)
			data.release()
		})
		defer release()
	}
	if m.Codec == arrowbatch.Packed && in.takePacked != nil {
		in.readAhead()
		isTaken, err := in.takePacked(m, data.AppMetadata)
		if err != nil {
			return err
		}
		if isTaken {
			in.pool.Put(data.buffer)
			return nil
		}
	}
	space := in.pool.Get(m.DecompressSpace())
	m, received, err := m.Decompress(space)
	if err != nil {
		return err
	}
	rows, err := in.decoder.Decode(m)
	if err == nil && rows != nil { // the decoder copies a dictionary
		err = handle(input{rows, received, data.AppMetadata, release})
	}
	if err != nil {
		return err
	}
	in.pool.Put(space)
	in.pool.Put(data.buffer)
	return nil
}
