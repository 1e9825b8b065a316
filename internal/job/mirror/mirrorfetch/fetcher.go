package mirrorfetch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
)

const (
	fetchWait      = 500 * time.Millisecond
	fetchBytes     = 16 << 20
	partitionBytes = 4 << 20
	requestTimeout = 30 * time.Second
)

// fetcher copies the partitions that one broker of the source leads.
type fetcher struct {
	copier  *Copier
	broker  int32
	cursors atomic.Pointer[[]*cursor]
	stop    context.CancelFunc
	running *sync.WaitGroup // of the copier, for comparisons of keys
	turn    int             // rotates the partitions, since a response is filled in the order of the request
}

// wireKey names a partition in a response, which has either the name of a topic or its id.
type wireKey struct {
	topic string
	id    [16]byte
	index int32
}

// run fetches until ctx ends. A failure of the fetch as a whole is one of each partition that it asked for.
func (f *fetcher) run(ctx context.Context) {
	for ctx.Err() == nil {
		req, asked := f.request(ctx)
		if len(asked) == 0 {
			f.copier.job.Wait(ctx, max(time.Duration(req.MaxWaitMillis)*time.Millisecond, retryPolicy.Min), nil)
			continue
		}
		err := supervisor.Guard(f.copier.o.Log, func() error {
			sent := time.Now()
			resp, err := f.copier.fetch(ctx, f.broker, req)
			if err == nil {
				f.copier.limit.pay(ctx, f.apply(ctx, resp, asked, sent))
			}
			return err
		})
		if err == nil {
			continue
		}
		for key, c := range asked {
			if key.topic != "" { // each cursor is there by its name and by its id
				f.outcome(ctx, c, fmt.Errorf("broker %d of the source: %w", f.broker, err))
			}
		}
	}
}

// fetchByName is a fetch in the last version that names topics. A broker with an old inter.broker.protocol.version offers later
// ones, although its topics have no ids.
type fetchByName struct{ *kmsg.FetchRequest }

// MaxVersion bounds the version that the client negotiates.
func (fetchByName) MaxVersion() int16 { return 12 }

func newFetch(maxBytes int32) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.ReplicaID = -1
	req.SessionEpoch = -1
	req.MinBytes = 1
	req.MaxBytes = maxBytes
	return req
}

func (c *Copier) fetch(ctx context.Context, broker int32, req *kmsg.FetchRequest) (*kmsg.FetchResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	var sent kmsg.Request = req
	if slices.ContainsFunc(req.Topics, func(t kmsg.FetchRequestTopic) bool { return t.TopicID == [16]byte{} }) {
		sent = fetchByName{req}
	}
	answer, err := c.o.Source.Broker(int(broker)).Request(ctx, sent)
	if err != nil {
		return nil, err
	}
	resp := answer.(*kmsg.FetchResponse)
	if resp.Version < 5 {
		return nil, errors.New("it is older than Kafka 0.11")
	}
	return resp, kerr.ErrorForCode(resp.ErrorCode)
}

// request asks for every partition that is not backing off, up to the high watermark: with open and aborted transactions.
func (f *fetcher) request(ctx context.Context) (*kmsg.FetchRequest, map[wireKey]*cursor) {
	req := newFetch(f.copier.limit.responseBytes(fetchBytes))
	asked := map[wireKey]*cursor{}
	wait := fetchWait
	all := *f.cursors.Load()
	f.turn = (f.turn + 1) % len(all)
	topics := map[string]int{}
	for _, c := range slices.Concat(all[f.turn:], all[:f.turn]) {
		delay := f.copier.job.Backoff(c.log.String())
		if delay > 0 {
			wait = min(wait, delay)
			continue
		}
		isFirstTry := !c.positioned
		var offset int64
		err := supervisor.Guard(f.copier.o.Log, func() (err error) {
			offset, err = c.offset(ctx)
			return err
		})
		if err != nil {
			f.outcome(ctx, c, err)
			continue
		}
		if isFirstTry || !c.status.known() {
			wait = 0 // report the state at once
		}
		c.status.asked()
		name := c.log.Topic()
		index := c.log.Index()
		if _, ok := topics[name]; !ok {
			topics[name] = len(req.Topics)
			req.Topics = append(req.Topics, kmsg.FetchRequestTopic{Topic: name, TopicID: c.route.topicID})
		}
		t := &req.Topics[topics[name]]
		t.Partitions = append(t.Partitions, c.route.fetchFrom(offset, partitionBytes))
		asked[wireKey{topic: name, index: index}] = c
		asked[wireKey{id: c.route.topicID, index: index}] = c
	}
	req.MaxWaitMillis = int32(wait.Milliseconds())
	return req, asked
}

// apply stores a response and returns its size.
func (f *fetcher) apply(ctx context.Context, resp *kmsg.FetchResponse, asked map[wireKey]*cursor, sent time.Time) (bytes int) {
	for _, c := range asked {
		c.status.answered()
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			bytes += len(p.RecordBatches)
		}
	}
	f.copier.o.Fetched(bytes)
	x := exchange{sent: sent, connections: f.copier.o.Connections.to(f.broker), isComplete: bytes == 0 && resp.ThrottleMillis == 0}
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			c := asked[wireKey{topic: t.Topic, id: t.TopicID, index: p.Partition}]
			switch {
			case c == nil:
			case p.ErrorCode == kerr.OffsetOutOfRange.Code:
				f.outcome(ctx, c, f.outOfRange(ctx, c))
			case p.ErrorCode != 0:
				f.outcome(ctx, c, fmt.Errorf("the source answers %w", kerr.ErrorForCode(p.ErrorCode)))
			default:
				f.outcome(ctx, c, supervisor.Guard(f.copier.o.Log, func() error { return c.apply(ctx, p, x) }))
				f.checkKeysIfDue(ctx, c, p.LogStartOffset)
			}
		}
	}
	return bytes
}

// checkKeysIfDue waits until the partition has caught up, since further gaps would make the comparison necessary again.
func (f *fetcher) checkKeysIfDue(ctx context.Context, c *cursor, sourceStart int64) {
	if !c.status.isCaughtUp(c.end) {
		return
	}
	if below, isDue := c.keys.begin(c.log.Offsets().LastStable); isDue {
		f.running.Go(func() { f.copier.checkKeys(ctx, c.route, c.status, sourceStart, below) })
	}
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
	p.Partition = c.log.Index()
	p.CurrentLeaderEpoch = c.route.sourceEpoch
	p.Timestamp = timestamp
	req := kmsg.NewPtrListOffsetsRequest()
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: c.log.Topic(), Partitions: []kmsg.ListOffsetsRequestTopicPartition{p}}}
	resp, err := req.RequestWith(ctx, f.copier.o.Source.Broker(int(f.broker)))
	if err != nil {
		return 0, err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return 0, errors.New("the answer lacks the partition")
	}
	answer := resp.Topics[0].Partitions[0]
	return answer.Offset, kerr.ErrorForCode(answer.ErrorCode)
}

// outcome records how a partition fared. After an error its cursor backs off, and compares the logs again.
func (f *fetcher) outcome(ctx context.Context, c *cursor, err error) {
	if ctx.Err() != nil {
		return
	}
	if err == nil {
		f.copier.job.Report(c.log.String(), nil)
		return
	}
	c.positioned = false
	f.copier.fail(ctx, c.route.partition, c.status, err)
	f.copier.refresh()
}
