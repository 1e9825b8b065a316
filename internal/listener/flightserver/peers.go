package flightserver

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/flight"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/tidemark-io/tidemark/internal/engine/kvtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Peers carries the table service's calls to the Flight listeners of other nodes.
type Peers struct{ pool *flightrpc.Pool }

// NewPeers returns the peers of a node. The caller must close them.
func NewPeers(self int32, dial func(ctx context.Context, node int32, address string) (net.Conn, error)) *Peers {
	return &Peers{flightrpc.NewPool(func(node protocol.Node) []grpc.DialOption {
		return []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return dial(ctx, node.ID, node.Address)
		}), grpc.WithUserAgent(fmt.Sprint(auth.NodeClientID, self))}
	})}
}

// callingNode returns the node whose [Peers] made a call, or nil.
func callingNode(ctx context.Context) *int32 {
	for _, agent := range metadata.ValueFromIncomingContext(ctx, "user-agent") {
		var node int32
		if _, err := fmt.Sscanf(agent, auth.NodeClientID+"%d", &node); err == nil {
			return &node
		}
	}
	return nil
}

// Peer implements [tableservice.Peers].
func (p *Peers) Peer(node protocol.Node, appliedIndex uint64) (tableservice.Peer, error) {
	p.pool.Observe(appliedIndex)
	conn, err := p.pool.Conn(node)
	if err != nil {
		return nil, fromStatus(err)
	}
	return peer{conn}, nil
}

// Stream runs an action of [NewStreamAction] on a node, once that has applied the metadata log up to an index. An error of receive
// ends the call, and is returned as it is.
func (p *Peers) Stream(ctx context.Context, node protocol.Node, appliedIndex uint64, action string, body any, receive func([]byte) error) error {
	p.pool.Observe(appliedIndex)
	conn, err := p.pool.Conn(node)
	if err != nil {
		return fromStatus(err)
	}
	var refusal error
	err = conn.StreamAction(ctx, action, body, func(result []byte) error {
		refusal = receive(result)
		return refusal
	})
	if refusal != nil {
		return refusal
	}
	return fromStatus(err)
}

// Close ends all calls and connections.
func (p *Peers) Close() error { return p.pool.Close() }

type peer struct{ conn *flightrpc.Conn }

func (p peer) DescribeBucket(ctx context.Context, b protocol.Bucket) (state protocol.BucketState, err error) {
	err = p.conn.Action(ctx, flightrpc.ActionDescribeBucket, flightrpc.OnBucket{Bucket: b}, &state)
	return state, fromStatus(err)
}

func (p peer) OffsetForTimestamp(ctx context.Context, b protocol.Bucket, ms int64) (int64, error) {
	var result flightrpc.Offset
	body := flightrpc.ListOffsets{Bucket: b, Spec: flightrpc.OffsetSpec{Kind: "timestamp", Timestamp: &ms}}
	err := p.conn.Action(ctx, flightrpc.ActionListOffsets, body, &result)
	return result.Offset, fromStatus(err)
}

func (p peer) PrepareDrop(ctx context.Context, b protocol.Bucket) error {
	return fromStatus(p.conn.Action(ctx, flightrpc.ActionPrepareDrop, flightrpc.OnBucket{Bucket: b}, nil))
}

func (p peer) Action(ctx context.Context, name string, body, result any) error {
	return fromStatus(p.conn.Action(ctx, name, body, result))
}

func (p peer) Lookup(ctx context.Context, b protocol.Bucket, keys arrow.RecordBatch, maxBytes int) (arrow.RecordBatch, error) {
	rows, err := p.conn.Lookup(ctx, flightrpc.Lookup{Op: flightrpc.OpLookup, Bucket: &b}, keys, maxBytes)
	if flightrpc.TooLarge(err) {
		return nil, kvtablet.ErrResultTooLarge
	}
	return rows, fromStatus(err)
}

func (p peer) Scan(ctx context.Context, ticket flightrpc.Scan) (tableservice.PeerScan, error) {
	stream, err := p.conn.Scan(ctx, ticket)
	if err != nil {
		return nil, fromStatus(err)
	}
	first, err := stream.Recv()
	if err != nil {
		return nil, fromStatus(err)
	}
	announced, err := arrowbatch.NewStreamDecoder(first.DataHeader)
	if err != nil {
		return nil, err
	}
	return peerScan{stream, arrowcast.PlainSchema(announced.Schema())}, nil
}

func (p peer) ReadFile(ctx context.Context, ticket flightrpc.ReadFile, data []byte) error {
	return fromStatus(p.conn.ReadFile(ctx, ticket, data))
}

type peerScan struct {
	stream flight.DataStreamReader
	schema *arrow.Schema
}

func (s peerScan) Schema() *arrow.Schema { return s.schema }

func (s peerScan) Next() (b tableservice.Batch, err error) {
	data, err := s.stream.Recv()
	if err != nil {
		return b, fromStatus(err)
	}
	if err := json.Unmarshal(data.AppMetadata, &b.Info); err != nil {
		return b, err
	}
	b.Message, err = arrowbatch.ParseMessageOrPlanes(data.DataHeader, data.DataBody)
	return b, err
}

func (p peer) OpenWriter(ctx context.Context, command flightrpc.Put, schema *arrow.Schema) (tableservice.PeerWriter, error) {
	stream, err := p.conn.Put(ctx, command, schema)
	if err != nil {
		return nil, fromStatus(err)
	}
	return peerWriter{stream}, nil
}

type peerWriter struct{ *flightrpc.PutStream }

func (w peerWriter) Send(m arrowbatch.Message) { w.PutStream.Send(copiedFrame(m, nil)) }

func (w peerWriter) SendWith(m arrowbatch.Message, info flightrpc.PutBatch) {
	w.PutStream.Send(copiedFrame(m, flightrpc.JSON(info)))
}

// copiedFrame shares nothing with m, whose buffers may be reused before gRPC has read them.
func copiedFrame(m arrowbatch.Message, metadata []byte) *flightrpc.Frame {
	frame := flightrpc.BatchFrame(m, metadata)
	frame.Body = [][]byte{bytes.Join(frame.Body, nil)}
	return frame
}

func (w peerWriter) Ack() (flightrpc.Appended, error) {
	ack, err := w.PutStream.Ack()
	return ack, fromStatus(err)
}
