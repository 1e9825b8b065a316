package nodes

import (
	"cmp"
	"context"
	"encoding/binary"
	"io"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/batch"
)

// requestTimeout is how long a client waits for an answer. That is longer than most scenes.
const requestTimeout = 5 * time.Second

// The client sends single requests. A real one would add requests and timers of its own to every run.
var formatter = kmsg.NewRequestFormatter(kmsg.FormatterClientID("scene"))

// client sends requests to a node, in the versions that they have.
type client struct {
	cluster *cluster
	node    int32
}

// Request implements [kmsg.Requestor].
func (cl client) Request(ctx context.Context, request kmsg.Request) (kmsg.Response, error) {
	c := cl.cluster
	if cl.node < 0 {
		return nil, kerr.LeaderNotAvailable
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	l, err := cl.takeLink(ctx)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { _ = l.Close() })
	response, err := exchange(l, request)
	if !stop() || err != nil {
		_ = l.Close() // it never fails
		return nil, cmp.Or(err, ctx.Err())
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	l.to.idle = append(l.to.idle, l)
	return response, nil
}

// takeLink returns the newest idle connection, or a new one.
func (cl client) takeLink(ctx context.Context) (*link, error) {
	m := cl.cluster.machine(cl.node)
	l := locked(cl.cluster, func() *link {
		if m.process == nil || len(m.process.idle) == 0 {
			return nil
		}
		last := len(m.process.idle) - 1
		l := m.process.idle[last]
		m.process.idle = m.process.idle[:last]
		return l
	})
	if l != nil {
		return l, nil
	}
	return cl.cluster.newLink(ctx, m)
}

func exchange(l *link, request kmsg.Request) (kmsg.Response, error) {
	if _, err := l.Write(formatter.AppendRequest(nil, request, 1)); err != nil {
		return nil, err
	}
	var header [8]byte
	if _, err := io.ReadFull(l, header[:]); err != nil {
		return nil, err
	}
	body := make([]byte, binary.BigEndian.Uint32(header[:])-4)
	if _, err := io.ReadFull(l, body); err != nil {
		return nil, err
	}
	if request.IsFlexible() {
		body = body[1:] // the header's tags
	}
	response := request.ResponseKind()
	return response, response.ReadFrom(body)
}

func (c *cluster) at(node int32) client { return client{cluster: c, node: node} }

// background runs a client's call beside the following steps.
func (c *cluster) background(call func()) {
	c.update(func() { c.calls++ })
	c.running.Go(func() {
		defer c.update(func() { c.calls-- })
		call()
	})
}

// askAll calls every node, so that a former leader gets its chance too. It reports whether a call succeeded within a time.
func (c *cluster) askAll(limit time.Duration, call func(client) error) bool {
	hasSucceeded := false
	left := len(c.machines)
	for _, m := range c.machines {
		c.background(func() {
			err := call(c.at(m.id))
			c.update(func() {
				hasSucceeded = hasSucceeded || err == nil
				left--
			})
		})
	}
	c.awaitFor(limit, func() bool { return left == 0 })
	return locked(c, func() bool { return hasSucceeded })
}

// produce sends a record with acks=all, and notes the acknowledgement.
func (cl client) produce(h *history, r record, options batch.BuilderOptions) error {
	c := cl.cluster
	if err := cl.checkNotFormer(c.life, h); err != nil {
		return err
	}
	builder := batch.NewBuilder(options)
	var value []byte
	if r.value != "" {
		value = []byte(r.value)
	}
	builder.Add(r.timestamp.UnixMilli(), []byte(r.key), value)
	records, err := builder.Build()
	if err != nil {
		return err
	}
	request := &kmsg.ProduceRequest{Version: 9, Acks: -1, TimeoutMillis: int32(requestTimeout.Milliseconds())}
	request.Topics = []kmsg.ProduceRequestTopic{{Topic: h.Name, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: records}}}}
	if options.Transactional {
		request.TransactionID = new(transactionalID)
	}
	response, err := request.RequestWith(c.life, cl)
	if err != nil {
		return err
	}
	answer := response.Topics[0].Partitions[0]
	if err := kerr.ErrorForCode(answer.ErrorCode); err != nil {
		return err
	}
	r.offset = answer.BaseOffset
	c.world.Logf("        node %d acknowledges %s of %s", cl.node, r, h.Name)
	c.update(func() { c.fixLocked(h, r) })
	return nil
}

// read returns what a consumer with read_committed gets from the start of a topic. After an error, that is a part of it.
func (cl client) read(ctx context.Context, topic string) (records []record, hasOpenTransaction bool, err error) {
	next, err := cl.logStart(ctx, topic)
	if err != nil {
		return nil, false, err
	}
	for wait := time.Duration(0); ; wait = jobInterval { // a fetch from the tier needs a wait
		answer, err := cl.fetch(ctx, topic, next, wait)
		if err != nil {
			return records, false, err
		}
		more, end, err := decodeRecords(answer.RecordBatches, answer.AbortedTransactions)
		records = append(records, slices.DeleteFunc(more, func(r record) bool { return r.offset < next })...)
		if err != nil || max(next, end) >= answer.LastStableOffset {
			return records, answer.LastStableOffset < answer.HighWatermark, err
		}
		if end <= next && wait > 0 {
			return records, false, io.ErrNoProgress
		}
		next = max(next, end)
	}
}

func (cl client) logStart(ctx context.Context, topic string) (int64, error) {
	const earliest = -2
	request := &kmsg.ListOffsetsRequest{Version: 5, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{{
		Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: -1, Timestamp: earliest}},
	}}}
	response, err := request.RequestWith(ctx, cl)
	if err != nil {
		return 0, err
	}
	answer := response.Topics[0].Partitions[0]
	return answer.Offset, kerr.ErrorForCode(answer.ErrorCode)
}

func (cl client) fetch(ctx context.Context, topic string, offset int64, wait time.Duration) (*kmsg.FetchResponseTopicPartition, error) {
	p := kmsg.NewFetchRequestTopicPartition()
	p.FetchOffset = offset
	p.PartitionMaxBytes = 1 << 20
	request := kmsg.NewPtrFetchRequest()
	request.Version = 11
	request.IsolationLevel = 1
	request.MinBytes = 1
	request.MaxWaitMillis = int32(wait.Milliseconds())
	request.Topics = []kmsg.FetchRequestTopic{{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	response, err := request.RequestWith(ctx, cl)
	if err != nil {
		return nil, err
	}
	answer := &response.Topics[0].Partitions[0]
	return answer, kerr.ErrorForCode(answer.ErrorCode)
}

type abortedTransaction = kmsg.FetchResponseTopicPartitionAbortedTransaction

// decodeRecords leaves out markers and aborted transactions, as a consumer does. end is the offset after the last batch.
func decodeRecords(data []byte, aborted []abortedTransaction) (records []record, end int64, err error) {
	for len(data) > 0 {
		var b batch.Batch
		b, data, err = batch.Next(data)
		if err != nil {
			return records, end, err
		}
		end = b.NextOffset()
		isAborted := func(t abortedTransaction) bool { return t.ProducerID == b.ProducerID() && t.FirstOffset < end }
		if b.Attributes().Control() {
			if marker, exists, _ := b.Control(); exists && marker.Type == batch.Abort { // the node has validated it
				aborted = slices.DeleteFunc(aborted, isAborted)
			}
			continue
		}
		if b.Attributes().Transactional() && slices.ContainsFunc(aborted, isAborted) {
			continue
		}
		reader := b.Records(batch.Limits{})
		for reader.Next() {
			r := reader.Record()
			records = append(records, record{offset: r.Offset, epoch: b.LeaderEpoch(), key: string(r.Key), value: string(r.Value)})
		}
		if err := reader.Err(); err != nil {
			return records, end, err
		}
	}
	return records, end, nil
}
