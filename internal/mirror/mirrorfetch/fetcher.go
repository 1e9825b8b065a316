package mirrorfetch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
)

const (
	fetchWait                  = 500 * time.Millisecond
	fetchBytes, partitionBytes = 16 << 20, 4 << 20
	requestTimeout             = 30 * time.Second
)

// fetcher copies the partitions that one broker of the source leads.
type fetcher struct {
	*Copier
	broker  int32
	cursors atomic.Pointer[[]*cursor]
	stop    context.CancelFunc
	turn    int // rotates the partitions, since a response is filled in the order of the request
}

// wireKey names a partition in a response, which has either the name of a topic or its id.
type wireKey struct {
	topic string
	id    [16]byte
	index int32
}

func (f *fetcher) run(ctx context.Context) {
	for ctx.Err() == nil {
		req, asked := f.request(ctx)
		if len(asked) == 0 {
			_ = backoff.Sleep(ctx, max(time.Duration(req.MaxWaitMillis)*time.Millisecond, retryPolicy.Min))
			continue
		}
		resp, err := f.fetch(ctx, req)
		if err != nil {
			for key, c := range asked {
				if key.topic != "" {
					f.outcome(ctx, c, fmt.Errorf("broker %d of the source: %w", f.broker, err))
				}
			}
			continue
		}
		f.limit.pay(ctx, f.apply(ctx, resp, asked))
	}
}

func (f *fetcher) fetch(ctx context.Context, req *kmsg.FetchRequest) (*kmsg.FetchResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	resp, err := req.RequestWith(ctx, f.o.Source.Broker(int(f.broker)))
	if err != nil {
		return nil, err
	}
	if resp.Version < 5 {
		return nil, errors.New("it is older than Kafka 0.11")
	}
	return resp, kerr.ErrorForCode(resp.ErrorCode)
}

// request asks for every partition that is not backing off, up to the high watermark: with open and aborted transactions.
func (f *fetcher) request(ctx context.Context) (*kmsg.FetchRequest, map[wireKey]*cursor) {
	req := kmsg.NewPtrFetchRequest()
	req.ReplicaID, req.SessionEpoch = -1, -1
	req.MinBytes, req.MaxBytes = 1, f.limit.responseBytes(fetchBytes)
	asked := map[wireKey]*cursor{}
	wait, now := fetchWait, time.Now()
	all := *f.cursors.Load()
	f.turn = (f.turn + 1) % len(all)
	topics := map[string]int{}
	for _, c := range slices.Concat(all[f.turn:], all[:f.turn]) {
		if c.retry.After(now) {
			wait = min(wait, c.retry.Sub(now))
			continue
		}
		offset, err := c.offset(ctx)
		if err != nil {
			f.outcome(ctx, c, err)
			continue
		}
		if c.failures > 0 || !c.status.known() {
			wait = 0 // report the state at once
		}
		name, index := c.Log.Topic(), c.Log.Index()
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition, p.FetchOffset, p.CurrentLeaderEpoch, p.PartitionMaxBytes = index, offset, c.sourceEpoch, partitionBytes
		if _, ok := topics[name]; !ok {
			topics[name] = len(req.Topics)
			req.Topics = append(req.Topics, kmsg.FetchRequestTopic{Topic: name, TopicID: c.topicID})
		}
		t := &req.Topics[topics[name]]
		t.Partitions = append(t.Partitions, p)
		asked[wireKey{topic: name, index: index}] = c
		asked[wireKey{id: c.topicID, index: index}] = c
	}
	req.MaxWaitMillis = int32(wait.Milliseconds())
	return req, asked
}

// apply stores a response and returns its size.
func (f *fetcher) apply(ctx context.Context, resp *kmsg.FetchResponse, asked map[wireKey]*cursor) (bytes int) {
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			bytes += len(p.RecordBatches)
		}
	}
	f.o.Fetched(bytes)
	complete := bytes == 0 && resp.ThrottleMillis == 0
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			c := asked[wireKey{t.Topic, t.TopicID, p.Partition}]
			switch {
			case c == nil:
			case p.ErrorCode == kerr.OffsetOutOfRange.Code:
				f.outcome(ctx, c, f.outOfRange(ctx, c))
			case p.ErrorCode != 0:
				f.outcome(ctx, c, fmt.Errorf("the source answers %w", kerr.ErrorForCode(p.ErrorCode)))
			default:
				f.outcome(ctx, c, c.apply(ctx, p, complete))
			}
		}
	}
	return bytes
}

func (f *fetcher) outOfRange(ctx context.Context, c *cursor) error {
	const latest, earliest = -1, -2
	start, startErr := f.listOffset(ctx, c, earliest)
	end, endErr := f.listOffset(ctx, c, latest)
	if err := cmp.Or(startErr, endErr); err != nil {
		return fmt.Errorf("listing the source's offsets: %w", err)
	}
	return c.outOfRange(start, end)
}

func (f *fetcher) listOffset(ctx context.Context, c *cursor, timestamp int64) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	p := kmsg.NewListOffsetsRequestTopicPartition()
	p.Partition, p.CurrentLeaderEpoch, p.Timestamp = c.Log.Index(), c.sourceEpoch, timestamp
	req := kmsg.NewPtrListOffsetsRequest()
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: c.Log.Topic(), Partitions: []kmsg.ListOffsetsRequestTopicPartition{p}}}
	resp, err := req.RequestWith(ctx, f.o.Source.Broker(int(f.broker)))
	if err != nil {
		return 0, err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return 0, errors.New("the answer lacks the partition")
	}
	answer := resp.Topics[0].Partitions[0]
	return answer.Offset, kerr.ErrorForCode(answer.ErrorCode)
}

func (f *fetcher) outcome(ctx context.Context, c *cursor, err error) {
	if err == nil {
		c.failures = 0
		return
	}
	if ctx.Err() != nil {
		return
	}
	c.failed(err)
	f.o.Failed(c.Partition, err)
	if reason, ok := errors.AsType[divergence](err); ok {
		_ = f.o.Diverged(ctx, c.Partition, string(reason)) // the next fetch finds it again
	}
	f.refresh()
}
