package flightserver

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"path"
	"runtime/debug"
	"strconv"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
)

const (
	appliedIndexWait = 5 * time.Second
	maxDocumentBytes = 8 << 20
)

func (s *service) interceptStream(server any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	return s.call(stream.Context(), info.FullMethod, func() error { return handler(server, stream) })
}

// call does what all calls share: metadata freshness, error mapping and metrics.
func (s *service) call(ctx context.Context, method string, handle func() error) error {
	began, method := time.Now(), path.Base(method)
	err := s.awaitIndex(ctx)
	if err == nil {
		if method != "DoAction" { // which reports the index after its own change
			s.reportIndex(ctx)
		}
		err = s.guarded(handle)
	}
	err = toStatus(err)
	if status.Code(err) == codes.Canceled && ctx.Err() == nil { // not by the caller, but by a part of the server that is stopping
		err = status.Error(codes.Unavailable, "the server interrupted the call; try again")
	}
	_ = grpc.SetTrailer(ctx, flightrpc.ReasonTrailer(err)) // it fails only if the client is gone
	code := status.Code(err)
	if code == codes.Internal || code == codes.DataLoss {
		s.o.Log.Error("Flight call failed", "method", method, "error", err)
	}
	if s.o.Finished != nil {
		s.o.Finished(method, code.String(), time.Since(began))
	}
	return err
}

// guarded confines a panic to its call. arrow-go panics on input that it does not expect.
func (s *service) guarded(f func() error) (err error) {
	defer func() {
		if r := recover(); r != nil {
			s.o.Log.Error("panic in a Flight call", "panic", r, "stack", string(debug.Stack()))
			err = fmt.Errorf("internal error: %v", r)
		}
	}()
	return f()
}

func (s *service) awaitIndex(ctx context.Context) error {
	for _, text := range metadata.ValueFromIncomingContext(ctx, flightrpc.MinAppliedIndexHeader) {
		index, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			return invalid("the header %s is not a number", flightrpc.MinAppliedIndexHeader)
		}
		if index <= s.o.Meta.View().Index() {
			continue
		}
		wait, cancel := context.WithTimeout(ctx, appliedIndexWait)
		_, err = s.o.Meta.WaitApplied(wait, index)
		cancel()
		if err != nil {
			return status.Errorf(codes.Unavailable, "this node has not applied metadata index %d", index)
		}
	}
	return nil
}

func (s *service) reportIndex(ctx context.Context) {
	header := metadata.Pairs(flightrpc.AppliedIndexHeader, strconv.FormatUint(s.o.Meta.View().Index(), 10))
	if id, clustered := s.o.Tables.Nodes.ClusterNodeID(); clustered {
		header.Set(flightrpc.NodeIDHeader, strconv.Itoa(int(id)))
	}
	_ = grpc.SetHeader(ctx, header) // fails once the client is gone
}

// parse decodes a JSON document without unknown fields. No bytes are an empty one.
func parse[T any](text []byte) (document T, err error) {
	if len(text) > maxDocumentBytes {
		return document, invalid("a JSON document of %d bytes, the limit is %d", len(text), maxDocumentBytes)
	}
	if len(text) == 0 {
		return document, nil
	}
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&document); err != nil {
		return document, invalid("bad JSON document: %v", err)
	}
	if len(bytes.TrimSpace(text[decoder.InputOffset():])) > 0 {
		return document, invalid("bad JSON document: text after its end")
	}
	return document, nil
}
