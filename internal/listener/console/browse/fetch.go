package browse

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/batch"
)

const (
	fetchBytes     = 8 << 20
	partitionBytes = 1 << 20
	offsetBytes    = 8 << 10 // asked for per offset, so that a short range does not fetch partitionBytes
	fetchWaitMs    = 5000    // for tiered segments; the offsets asked for exist
)

var limits = batch.Limits{MaxRecordBytes: 32 << 20, MaxDecompressedBytes: 1 << 30}

var errNoRecords = errors.New("they are not due yet, or their storage does not answer")

// transient reports whether offsets that were skipped may be readable later.
func transient(why error) bool {
	return errors.Is(why, errNoRecords) || (kerr.IsRetriable(why) && !errors.Is(why, kerr.CorruptMessage))
}

// brokers returns the connection to a node.
type brokers func(node int32) kmsg.Requestor

func brokersOf(client *kgo.Client) brokers {
	return func(node int32) kmsg.Requestor { return client.Broker(int(node)) }
}

// Range is the offsets from From up to, and without, To.
type Range struct {
	From int64 `json:"from"`
	To   int64 `json:"to"`
}

// fetcher reads ranges with plain Fetch requests. A consumer could not tell where a range ends when its last offsets are
// markers, aborted or compacted.
type fetcher struct {
	broker      brokers
	topic       kadm.TopicDetail
	uncommitted bool
	visit       func(partition int32, r *batch.Record, outcome Outcome) // r is valid during the call
	skipped     func(partition int32, offsets Range, why error)
}

// read visits the records of the ranges, which it consumes.
func (f *fetcher) read(ctx context.Context, ranges map[int32]*Range) error {
	for {
		maps.DeleteFunc(ranges, func(_ int32, r *Range) bool { return r.From >= r.To })
		if len(ranges) == 0 {
			return nil
		}
		partitions := slices.Sorted(maps.Keys(ranges))
		leader := f.topic.Partitions[partitions[0]].Leader
		partitions = slices.DeleteFunc(partitions, func(p int32) bool { return f.topic.Partitions[p].Leader != leader })
		progress, err := f.fetch(ctx, leader, partitions, ranges, !f.uncommitted)
		if err != nil {
			return err
		}
		for i := 0; !progress && i < len(partitions); i++ {
			f.skipped(partitions[i], *ranges[partitions[i]], errNoRecords)
			delete(ranges, partitions[i])
		}
	}
}

// fetch reads once. Only a stable fetch, which ends before the first open transaction, is told of aborts.
func (f *fetcher) fetch(ctx context.Context, leader int32, partitions []int32, ranges map[int32]*Range, isStable bool) (progress bool, _ error) {
	req := kmsg.NewPtrFetchRequest()
	req.ReplicaID, req.SessionEpoch, req.MinBytes, req.MaxBytes, req.MaxWaitMillis = -1, -1, 1, fetchBytes, fetchWaitMs
	if isStable {
		req.IsolationLevel = 1
	}
	req.Topics = []kmsg.FetchRequestTopic{{Topic: f.topic.Topic, TopicID: f.topic.ID}}
	for _, partition := range partitions {
		p, r := kmsg.NewFetchRequestTopicPartition(), ranges[partition]
		p.Partition, p.FetchOffset, p.PartitionMaxBytes = partition, r.From, int32(min((r.To-r.From)*offsetBytes, partitionBytes))
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, p)
	}
	resp, err := req.RequestWith(ctx, f.broker(leader))
	if err != nil {
		return false, err
	}
	var withOutcomes []int32 // to be fetched again
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			r := ranges[p.Partition]
			before := r.From
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
				f.skipped(p.Partition, *r, err)
				r.From = r.To
			} else if r.From >= p.HighWatermark { // that of a new leader may lag
				f.skipped(p.Partition, *r, kerr.OffsetNotAvailable)
				r.From = r.To
			} else if !isStable && r.From < p.LastStableOffset && hasTransactions(p.RecordBatches) {
				withOutcomes = append(withOutcomes, p.Partition)
				continue
			}
			f.decode(ctx, p, r, isStable)
			progress = progress || r.From > before
		}
	}
	if err := cmp.Or(ctx.Err(), kerr.ErrorForCode(resp.ErrorCode)); err != nil || len(withOutcomes) == 0 {
		return progress, err
	}
	more, err := f.fetch(ctx, leader, withOutcomes, ranges, true)
	return progress || more, err
}

func hasTransactions(data []byte) bool {
	for {
		b, rest, err := batch.Next(data)
		if err != nil {
			return false
		}
		if b.Attributes().Transactional() {
			return true
		}
		data = rest
	}
}

func (f *fetcher) decode(ctx context.Context, p kmsg.FetchResponseTopicPartition, r *Range, isStable bool) {
	pending, aborted := p.AbortedTransactions, map[int64]bool{}
	slices.SortFunc(pending, func(a, b kmsg.FetchResponseTopicPartitionAbortedTransaction) int {
		return cmp.Compare(a.FirstOffset, b.FirstOffset)
	})
	for data := p.RecordBatches; len(data) > 0 && r.From < r.To && ctx.Err() == nil; {
		b, rest, err := batch.Next(data)
		if err != nil {
			return // a response may end within a batch
		}
		for ; len(pending) > 0 && pending[0].FirstOffset <= b.LastOffset(); pending = pending[1:] {
			aborted[pending[0].ProducerID] = true
		}
		switch isTransactional := b.Attributes().Transactional(); {
		case b.Attributes().Control():
			delete(aborted, b.ProducerID())
		case isTransactional && !isStable:
			f.visitBatch(p.Partition, b, *r, Pending)
		case !isTransactional || !aborted[b.ProducerID()]:
			f.visitBatch(p.Partition, b, *r, "")
		case f.uncommitted:
			f.visitBatch(p.Partition, b, *r, Aborted)
		}
		data, r.From = rest, max(r.From, b.NextOffset())
	}
}

func (f *fetcher) visitBatch(partition int32, b batch.Batch, r Range, outcome Outcome) {
	r = Range{max(r.From, b.BaseOffset()), min(r.To, b.NextOffset())}
	records := b.Records(limits)
	defer records.Close()
	for r.From < r.To && records.Next() {
		record := records.Record()
		if record.Offset >= r.From && record.Offset < r.To {
			f.visit(partition, record, outcome)
		}
		r.From = max(r.From, record.Offset+1)
	}
	if err := records.Err(); err != nil {
		f.skipped(partition, r, err)
	}
}

// One calls visit with the record at an offset, committed or not, and reports whether there is one.
func One(
	ctx context.Context, client *kgo.Client, topic kadm.TopicDetail, partition int32, offset int64, visit func(*batch.Record, Outcome),
) (found bool, _ error) {
	if _, ok := topic.Partitions[partition]; !ok {
		return false, nil
	}
	var unreadable error
	f := fetcher{
		broker: brokersOf(client), topic: topic, uncommitted: true,
		visit: func(_ int32, r *batch.Record, outcome Outcome) { found = true; visit(r, outcome) },
		skipped: func(_ int32, _ Range, why error) {
			if !errors.Is(why, kerr.OffsetOutOfRange) && !errors.Is(why, kerr.OffsetNotAvailable) {
				unreadable = fmt.Errorf("offset %d cannot be shown: %w", offset, why)
			}
		},
	}
	err := f.read(ctx, map[int32]*Range{partition: {offset, offset + 1}})
	return found, cmp.Or(err, unreadable)
}
