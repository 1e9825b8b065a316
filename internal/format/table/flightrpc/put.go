package flightrpc

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/flight"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

var errNoReply = status.Error(codes.Unavailable, "the server did not reply")

// exchange is a bidirectional stream on which every send and receive has a deadline.
type exchange struct {
	stream grpc.ClientStream
	ctx    context.Context
	cancel context.CancelCauseFunc
}

func (e *exchange) deadline() *time.Timer {
	return time.AfterFunc(CallTimeout, func() { e.cancel(errNoReply) })
}

func (e *exchange) start(command any, schema *arrow.Schema) {
	first := SchemaFrame(schema)
	first.Descriptor = &flight.FlightDescriptor{Type: flight.DescriptorCMD, Cmd: JSON(command)}
	e.Send(first)
}

// Send sends a batch. It returns false if the stream had ended, so that the server cannot get the batch. Any failure shows when its
// reply is read.
func (e *exchange) Send(f *Frame) (mayArrive bool) {
	defer e.deadline().Stop()
	return !errors.Is(e.stream.SendMsg(f), io.EOF)
}

func (e *exchange) receive(message any) error {
	defer e.deadline().Stop()
	err := e.stream.RecvMsg(message)
	if errors.Is(err, io.EOF) || (err != nil && errors.Is(context.Cause(e.ctx), errNoReply)) {
		return errNoReply
	}
	return err
}

// Close abandons the stream.
func (e *exchange) Close() { e.cancel(nil) }

// PutStream appends to one bucket. One goroutine may send while another reads acknowledgements.
type PutStream struct{ exchange }

// Put starts a stream of appends, which ends with ctx or Close. command is a [Put] or a [CheckRows].
func (c *Conn) Put(ctx context.Context, command any, schema *arrow.Schema) (_ *PutStream, err error) {
	s := &PutStream{}
	s.ctx, s.cancel = context.WithCancelCause(ctx)
	if s.stream, err = c.flight.DoPut(c.withIndex(s.ctx)); err != nil {
		s.Close()
		return nil, err
	}
	s.start(command, schema)
	return s, nil
}

// Ack waits for the acknowledgement of the oldest batch that has none yet.
func (s *PutStream) Ack() (ack Appended, err error) {
	var result flight.PutResult
	if err := s.receive(&result); err != nil {
		return ack, err
	}
	err = json.Unmarshal(result.AppMetadata, &ack)
	return ack, err
}

// EndOfInput tells the server that no batch follows. The acknowledgements can still be read, and show a failure.
func (s *PutStream) EndOfInput() { _ = s.stream.CloseSend() }

// Finish ends a stream whose batches are all acknowledged, so that the server sees a completed call.
func (s *PutStream) Finish() {
	defer s.Close()
	if s.stream.CloseSend() == nil {
		_, _ = s.Ack() // the end of the stream
	}
}
