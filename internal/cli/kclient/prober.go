package kclient

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// prober finds out whether there is a record between two offsets. Offsets alone do not show that: control records, gaps
// of compaction and aborted transactions take offsets but are never seen by a reader.
type prober struct {
	kc        *kgo.Client
	topic     string
	id        [16]byte
	leaders   map[int32]int32
	committed bool
	since     func(time.Time) time.Duration
}

// NewProber returns a prober of a topic.
func NewProber(kc *kgo.Client, about kadm.TopicDetail, committed bool) *prober {
	leaders := make(map[int32]int32, len(about.Partitions))
	for p, d := range about.Partitions {
		leaders[p] = d.Leader
	}
	return &prober{kc: kc, topic: about.Topic, id: about.ID, leaders: leaders, committed: committed, since: time.Since}
}

// probeBytes is how much a probe requests at once. A larger batch comes whole.
const probeBytes = 64 << 10

// heldFetch tells the two causes of an empty response apart, for which the protocol has no field. A probe of a gap at the
// log end is answered at once. One that waits for an object store is held for 500 ms, here and by Kafka's default.
const heldFetch = 400 * time.Millisecond

// Empty reports whether there is no record between two offsets of a partition. It is false if that is not known yet.
func (p *prober) Empty(ctx context.Context, partition int32, from, end int64) (bool, error) {
	for repeated := false; from < end; {
		got, err := p.fetch(ctx, partition, from)
		if err != nil {
			return false, err
		}
		if len(got.offsets) > 0 {
			return got.offsets[0] >= end, nil
		}
		switch {
		case got.next > from:
			from, repeated = got.next, false
		case got.withheld || got.bound < end:
			return false, nil
		case repeated:
			return true, nil
		default:
			repeated = true // a server that is stopping answers a held fetch early
		}
	}
	return true, nil
}

// BatchAt returns the first offset of the batch that holds or follows an offset, and the one after its last. Both are 0 if the
// server has sent none.
func (p *prober) BatchAt(ctx context.Context, partition int32, offset int64) (first, end int64, err error) {
	got, err := p.fetch(ctx, partition, offset)
	if err != nil || got.first.Magic != 2 {
		return 0, 0, err
	}
	return got.first.FirstOffset, got.first.FirstOffset + int64(got.first.LastOffsetDelta) + 1, nil
}

// probed is what one fetch found.
type probed struct {
	first    kmsg.RecordBatch // zero if there is none
	offsets  []int64          // of records that a reader would see
	next     int64            // where to continue
	bound    int64            // where the server stops serving
	withheld bool             // a quota or a slow store may have kept records back
}

func (p *prober) fetch(ctx context.Context, partition int32, from int64) (probed, error) {
	req := kmsg.NewPtrFetchRequest()
	req.ReplicaID, req.MaxBytes, req.SessionEpoch = -1, probeBytes, -1
	isolation := kgo.ReadUncommitted()
	if p.committed {
		req.IsolationLevel, isolation = 1, kgo.ReadCommitted()
	}
	rp := kmsg.NewFetchRequestTopicPartition()
	rp.Partition, rp.FetchOffset, rp.PartitionMaxBytes = partition, from, probeBytes
	rp.CurrentLeaderEpoch, rp.LogStartOffset, rp.LastFetchedEpoch = -1, -1, -1
	rt := kmsg.NewFetchRequestTopic()
	rt.Topic, rt.TopicID, rt.Partitions = p.topic, p.id, append(rt.Partitions, rp)
	req.Topics = append(req.Topics, rt)
	sent := time.Now()
	answer, err := p.kc.Broker(int(p.leaders[partition])).RetriableRequest(ctx, req)
	if err != nil {
		return probed{}, err
	}
	resp := answer.(*kmsg.FetchResponse)
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return probed{}, err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return probed{}, errors.New("the server answered a fetch of one partition with something else")
	}
	data := &resp.Topics[0].Partitions[0]
	if data.ErrorCode == kerr.OffsetOutOfRange.Code && data.LogStartOffset > from {
		return probed{next: data.LogStartOffset}, nil // removed meanwhile
	}
	if err := kerr.ErrorForCode(data.ErrorCode); err != nil {
		return probed{}, err
	}
	records, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{
		Offset: from, IsolationLevel: isolation, Topic: p.topic, Partition: partition,
	}, data, kgo.DefaultDecompressor(), nil)
	if records.Err != nil {
		return probed{}, records.Err
	}
	out := probed{next: next, bound: data.HighWatermark, withheld: resp.ThrottleMillis > 0 || p.since(sent) >= heldFetch}
	if out.first.ReadFrom(data.RecordBatches) != nil {
		out.first = kmsg.RecordBatch{}
	}
	if p.committed {
		out.bound = data.LastStableOffset
	}
	for _, r := range records.Records {
		out.offsets = append(out.offsets, r.Offset)
	}
	return out, nil
}
