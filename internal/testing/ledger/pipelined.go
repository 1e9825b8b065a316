package ledger

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/batch"
)

// franz-go lets a partition's batches be answered before it sends the next to another node. librdkafka without idempotence does
// not, so the writer of [Writer.Pipelined] has connections of its own.

const (
	pipelinedVersion = 7
	pipelinedTimeout = 30 * time.Second
	pipelinedPace    = 5 * time.Millisecond // between two records
	// recordsPerMetadata is how many records are sent before the writer asks for the leaders again.
	recordsPerMetadata = 10
)

// pipelinedWriter sends each record once, in a request of its own. It belongs to one goroutine.
type pipelinedWriter struct {
	ledger    *Ledger
	client    *kgo.Client // for metadata, the dialer and the client id
	formatter *kmsg.RequestFormatter
	leaders   map[int32]string // addresses by partition
	conns     map[string]*pipelinedConn
	inFlight  chan struct{} // has a value for each unanswered record
	readers   sync.WaitGroup
}

type pipelinedConn struct {
	net.Conn
	sent chan *kgo.Record
}

func (l *Load) writePipelined(ctx context.Context, c *kgo.Client, writer int, o Writer, buffered int) {
	id, _ := c.OptValue(kgo.ClientID).(string)
	w := &pipelinedWriter{
		ledger: l.ledger, client: c, formatter: kmsg.NewRequestFormatter(kmsg.FormatterClientID(id)),
		conns: map[string]*pipelinedConn{}, inFlight: make(chan struct{}, buffered),
	}
	defer w.readers.Wait()
	for seq := int64(0); l.wait(); seq++ {
		if seq%recordsPerMetadata == 0 {
			w.findLeaders(ctx, seq/recordsPerMetadata%2 == 1)
		}
		wait := pause
		if w.send(ctx, seq, newRecord(l.ledger.topic, ID{Writer: writer, Seq: seq}, o.MinBytes, o.maxBytes())) == nil {
			wait = pipelinedPace
		}
		<-time.After(wait)
	}
	for _, conn := range w.conns {
		close(conn.sent)
	}
}

// findLeaders keeps the former leaders after a failure.
func (w *pipelinedWriter) findLeaders(ctx context.Context, ofAllTopics bool) {
	req := kmsg.NewPtrMetadataRequest()
	if !ofAllTopics {
		req.Topics = []kmsg.MetadataRequestTopic{{Topic: &w.ledger.topic}}
	}
	resp, err := req.RequestWith(ctx, w.client)
	if err != nil {
		return
	}
	addresses := map[int32]string{}
	for _, b := range resp.Brokers {
		addresses[b.NodeID] = net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port)))
	}
	w.leaders = map[int32]string{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if t.Topic != nil && *t.Topic == w.ledger.topic {
				w.leaders[p.Partition] = addresses[p.Leader]
			}
		}
	}
}

var errNoLeader = errors.New("the partition has no leader")

func (w *pipelinedWriter) send(ctx context.Context, seq int64, r *kgo.Record) error {
	r.Partition = int32(seq % int64(max(len(w.leaders), 1)))
	address := w.leaders[r.Partition]
	if address == "" {
		return errNoLeader
	}
	builder := batch.NewBuilder(batch.BuilderOptions{})
	builder.Add(time.Now().UnixMilli(), r.Key, r.Value, batch.RecordHeader{Key: r.Headers[0].Key, Value: r.Headers[0].Value})
	records, err := builder.Build()
	if err != nil {
		return err
	}
	req := &kmsg.ProduceRequest{Version: pipelinedVersion, Acks: -1, TimeoutMillis: int32(pipelinedTimeout.Milliseconds())}
	req.Topics = []kmsg.ProduceRequestTopic{{Topic: r.Topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: r.Partition, Records: records}}}}
	conn, err := w.connect(ctx, address)
	if err != nil {
		return err
	}
	w.inFlight <- struct{}{} // every record is answered or fails, at the latest when ctx ends
	conn.sent <- r
	if _, err = conn.Write(w.formatter.AppendRequest(nil, req, 0)); err != nil {
		_ = conn.Close()
		close(conn.sent)
		delete(w.conns, address)
	}
	return err
}

func (w *pipelinedWriter) connect(ctx context.Context, address string) (*pipelinedConn, error) {
	if conn := w.conns[address]; conn != nil {
		return conn, nil
	}
	dial, _ := w.client.OptValue(kgo.Dialer).(func(context.Context, string, string) (net.Conn, error))
	nc, err := dial(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	conn := &pipelinedConn{Conn: nc, sent: make(chan *kgo.Record, cap(w.inFlight))}
	w.conns[address] = conn
	w.readers.Go(func() {
		defer func() { _ = conn.Close() }()
		defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
		for r := range conn.sent {
			if conn.readAnswer(r) == nil {
				w.ledger.Acknowledged(r)
			} else {
				w.ledger.Unknown()
			}
			<-w.inFlight
		}
	})
	return conn, nil
}

// readAnswer gives a record its offset. It closes the connection if no answer comes.
func (c *pipelinedConn) readAnswer(r *kgo.Record) error {
	var header [8]byte // size and correlation id
	_ = c.SetReadDeadline(time.Now().Add(2 * pipelinedTimeout))
	_, err := io.ReadFull(c, header[:])
	var body []byte
	if err == nil {
		body, err = io.ReadAll(io.LimitReader(c, int64(binary.BigEndian.Uint32(header[:]))-4))
	}
	resp := &kmsg.ProduceResponse{Version: pipelinedVersion}
	if err = errors.Join(err, resp.ReadFrom(body)); err != nil {
		_ = c.Close()
		return err
	}
	answer := resp.Topics[0].Partitions[0]
	r.Offset = answer.BaseOffset
	return kerr.ErrorForCode(answer.ErrorCode)
}
