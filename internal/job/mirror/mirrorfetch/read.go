package mirrorfetch

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
)

// readFunc reads one partition, here or in the source, apart from the copying. It does not wait for new records.
type readFunc func(ctx context.Context, offset int64, iso partition.Isolation, maxBytes int32) (*kmsg.FetchResponseTopicPartition, error)

// readSource keeps to the mirror's rate.
func (c *Copier) readSource(r route) readFunc {
	return func(ctx context.Context, offset int64, iso partition.Isolation, maxBytes int32) (*kmsg.FetchResponseTopicPartition, error) {
		req := newFetch(c.limit.responseBytes(maxBytes))
		if iso == partition.ReadCommitted {
			req.IsolationLevel = 1
		}
		req.Topics = []kmsg.FetchRequestTopic{{
			Topic: r.partition.Log.Topic(), TopicID: r.topicID, Partitions: []kmsg.FetchRequestTopicPartition{r.fetchFrom(offset, maxBytes)},
		}}
		resp, err := c.fetch(ctx, r.broker, req)
		if err != nil {
			return nil, err
		}
		if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
			return nil, errors.New("the source's answer lacks the partition")
		}
		p := &resp.Topics[0].Partitions[0]
		if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
			return nil, fmt.Errorf("the source answers %w", err)
		}
		if len(p.RecordBatches) == 0 && resp.ThrottleMillis > 0 { // which must not be taken for the end of the log
			return c.readSource(r)(ctx, offset, iso, maxBytes) // the client waits for the throttle
		}
		c.o.Fetched(len(p.RecordBatches))
		c.limit.pay(ctx, len(p.RecordBatches))
		return p, nil
	}
}

func readLocal(log *partition.Log) readFunc {
	return func(ctx context.Context, offset int64, iso partition.Isolation, maxBytes int32) (*kmsg.FetchResponseTopicPartition, error) {
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		read, err := log.Read(ctx, offset, iso, int(maxBytes), true)
		if err != nil {
			return nil, err
		}
		defer read.Records.Release()
		p := &kmsg.FetchResponseTopicPartition{LogStartOffset: read.Offsets.LogStart, LastStableOffset: read.Offsets.LastStable}
		for _, t := range read.Aborted {
			p.AbortedTransactions = append(p.AbortedTransactions,
				kmsg.FetchResponseTopicPartitionAbortedTransaction{ProducerID: t.ProducerID, FirstOffset: t.FirstOffset})
		}
		p.RecordBatches, err = read.Records.AppendTo(nil)
		return p, err
	}
}

// scanner goes through the committed records of a partition in the order of their offsets.
type scanner struct {
	read     readFunc
	maxBytes int32
	offset   int64 // of the next read
	// logStart and lastStable are as of the last read.
	logStart, lastStable int64
	records              []*kgo.Record
}

// seek returns the first record at or after an offset, or nil if the log has none now. Offsets must not fall from call to call.
func (s *scanner) seek(ctx context.Context, offset int64) (*kgo.Record, error) {
	for {
		for len(s.records) > 0 && s.records[0].Offset < offset {
			s.records = s.records[1:]
		}
		if len(s.records) > 0 {
			return s.records[0], nil
		}
		s.offset = max(s.offset, offset)
		p, err := s.read(ctx, s.offset, partition.ReadCommitted, s.maxBytes)
		if err != nil {
			return nil, err
		}
		s.logStart = p.LogStartOffset
		s.lastStable = p.LastStableOffset
		options := kgo.ProcessFetchPartitionOpts{Offset: s.offset, IsolationLevel: kgo.ReadCommitted()}
		decoded, next := kgo.ProcessFetchPartition(options, p, kgo.DefaultDecompressor(), nil)
		if decoded.Err != nil || next <= s.offset {
			return nil, decoded.Err
		}
		s.records = decoded.Records
		s.offset = next
	}
}
