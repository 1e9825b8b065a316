package flightserver

import (
	"cmp"
	"context"
	"errors"
	"io"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/flight"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/table/routing"
)

// firstMessageTimeout ends a call that never says what it wants.
const firstMessageTimeout = 20 * time.Second

var errNoMemory = status.Error(codes.ResourceExhausted, "no memory is free to decompress the batch; send smaller batches")

// inbox receives a client's messages in a goroutine, so that waiting for one can be interrupted. The goroutine ends with
// the call.
type inbox struct {
	*service
	messages chan *flight.FlightData
	err      error // set before messages is closed
	decoder  *arrowbatch.StreamDecoder
}

// receive returns the inbox of a call and its first message.
func (s *service) receive(ctx context.Context, stream grpc.ServerStream) (*inbox, *flight.FlightData, error) {
	in := &inbox{service: s, messages: make(chan *flight.FlightData)}
	go func() {
		defer close(in.messages)
		for in.err == nil {
			data := new(flight.FlightData)
			if in.err = stream.RecvMsg(data); in.err != nil {
				return
			}
			select {
			case in.messages <- data:
			case <-stream.Context().Done():
				in.err = context.Cause(stream.Context())
			}
		}
	}()
	ctx, cancel := context.WithTimeoutCause(ctx, firstMessageTimeout, status.Error(codes.DeadlineExceeded, "the client sent no descriptor"))
	defer cancel()
	first, err := in.next(ctx)
	if errors.Is(err, io.EOF) {
		err = invalid("the client sent no descriptor")
	}
	return in, first, err
}

func (in *inbox) next(ctx context.Context) (*flight.FlightData, error) {
	select {
	case data, ok := <-in.messages:
		if !ok {
			return nil, in.err
		}
		return data, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// discard drops all further messages, so that a client that only writes gets to read its error.
func (in *inbox) discard() {
	for range in.messages {
	}
}

// schema reads the stream's schema, which is in its first message or follows it.
func (in *inbox) schema(ctx context.Context, data *flight.FlightData) (_ *arrow.Schema, err error) {
	for len(data.DataHeader) == 0 {
		if data, err = in.next(ctx); errors.Is(err, io.EOF) {
			return nil, invalid("the client sent no schema")
		} else if err != nil {
			return nil, err
		}
	}
	if in.decoder, err = arrowbatch.NewStreamDecoder(data.DataHeader); err != nil {
		return nil, err
	}
	return in.decoder.Schema(), nil
}

// input is a validated batch from a client.
type input struct {
	rows     arrow.RecordBatch
	codec    arrowbatch.Codec
	metadata []byte
}

// each calls handle for every batch until the client has finished.
func (in *inbox) each(ctx context.Context, handle func(input) error) error {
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

func (in *inbox) decode(ctx context.Context, data *flight.FlightData, handle func(input) error) error {
	if len(data.DataHeader) == 0 {
		return invalid("a message without a record batch")
	}
	m, err := arrowbatch.ParseMessage(data.DataHeader, data.DataBody)
	if err != nil {
		return err
	}
	// Only large expansions wait, so that two nodes that forward batches to each other cannot deadlock.
	if size := m.DecodedSize(); size > int64(len(data.DataBody))+routing.BatchBytes {
		share := in.decoding.Share(size)
		wait, cancel := context.WithTimeoutCause(ctx, flightrpc.CallTimeout/2, errNoMemory)
		defer cancel()
		if err := in.decoding.Acquire(wait, share); err != nil {
			return err
		}
		defer in.decoding.Release(share)
	}
	rows, err := in.decoder.Decode(m)
	if err != nil || rows == nil {
		return err
	}
	return handle(input{rows, m.Codec, data.AppMetadata})
}
