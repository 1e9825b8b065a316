package deadletter

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strconv"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharefetch"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharestate"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
)

const (
	maxBatchBytes = 1 << 20
	// recordOverhead is more than the framing of a record and its six headers.
	recordOverhead = 100
	// maxRecordBytes bounds what is decompressed for one record, unless the dead-letter topic takes larger ones.
	maxRecordBytes = 64 << 20
)

// messages are Kafka's, since programs may compare them.
var messages = map[sharestate.Failure]string{
	sharestate.Exhausted: "Offset delivery count exceeded the threshold.",
	sharestate.Rejected:  "Offset rejected by client.",
}

// build returns a batch with a record for each of the first letters, and their ranges. A letter whose copy would exceed limit gets none.
func build(ctx context.Context, letters sharefetch.DeadLetters, nowMs int64, limit int) (batch.Batch, []sharestate.Range, error) {
	builder := batch.NewBuilder(batch.BuilderOptions{ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1})
	source := originals{log: letters.From, limits: batch.Limits{MaxRecordBytes: int64(max(limit, maxRecordBytes))}}
	defer source.reader.Close()
	var taken []sharestate.Range
	for letter := range eachOffset(letters.Ranges) {
		var original batch.Record
		var err error
		if letters.To.CopyRecords {
			original, err = source.at(ctx, letter.First)
		}
		if err != nil && len(taken) > 0 {
			break // the next call begins with this record
		}
		if err != nil {
			return nil, nil, fmt.Errorf("read offset %d: %w", letter.First, err)
		}
		headers, size := headersOf(letters, letter)
		size += recordOverhead
		if batch.HeaderSize+size+len(original.Key)+len(original.Value) > limit {
			original = batch.Record{} // the topic would refuse it for ever, and so hold up all later letters
		}
		size += len(original.Key) + len(original.Value)
		if len(taken) > 0 && builder.Size()+size > min(limit, maxBatchBytes) {
			break
		}
		builder.Add(nowMs, original.Key, original.Value, headers...)
		taken = append(taken, letter)
	}
	built, err := builder.Build()
	return built, taken, err
}

// eachOffset yields a range of one offset for each offset of ranges.
func eachOffset(ranges []sharestate.Range) iter.Seq[sharestate.Range] {
	return func(yield func(sharestate.Range) bool) {
		for _, r := range ranges {
			for offset := r.First; offset <= r.Last; offset++ {
				if !yield(sharestate.Range{First: offset, Last: offset, Deliveries: r.Deliveries, Failure: r.Failure}) {
					return
				}
			}
		}
	}
}

func headersOf(letters sharefetch.DeadLetters, letter sharestate.Range) (headers []batch.RecordHeader, bytes int) {
	for _, h := range [...][2]string{
		{"topic", letters.From.Topic()},
		{"partition", strconv.Itoa(int(letters.From.Index()))},
		{"offset", strconv.FormatInt(letter.First, 10)},
		{"group", letters.Group},
		{"delivery.count", strconv.Itoa(int(letter.Deliveries))},
		{"message", messages[letter.Failure]},
	} {
		key := "__dlq.errors." + h[0]
		headers = append(headers, batch.RecordHeader{Key: key, Value: []byte(h[1])})
		bytes += len(key) + len(h[1])
	}
	return headers, bytes
}

// originals reads the records of a log at rising offsets.
type originals struct {
	log    *partition.Log
	limits batch.Limits

	reader    batch.RecordReader
	end       int64 // the offset after the batch that reader is in
	hasRecord bool  // reader is at one
}

// at returns the record at an offset, which is valid until the next call. It is empty if retention or compaction has removed it.
func (o *originals) at(ctx context.Context, offset int64) (batch.Record, error) {
	if offset >= o.end {
		if err := o.readBatch(ctx, offset); err != nil {
			return batch.Record{}, err
		}
	}
	for o.hasRecord && o.reader.Record().Offset < offset {
		o.hasRecord = o.reader.Next()
	}
	if !o.hasRecord {
		return batch.Record{}, o.reader.Err()
	}
	if record := o.reader.Record(); record.Offset == offset {
		return *record, nil
	}
	return batch.Record{}, nil
}

// readBatch reads the batch that holds or follows an offset.
func (o *originals) readBatch(ctx context.Context, offset int64) error {
	o.hasRecord = false
	read, err := o.log.ReadAhead(ctx, offset, partition.ReadUncommitted, 1)
	defer read.Records.Release()
	if errors.Is(err, partition.ErrOffsetOutOfRange) && offset < o.log.Offsets().LogStart {
		return nil
	}
	if err != nil {
		return err
	}
	data, err := read.Records.AppendTo(nil)
	if err != nil {
		return err
	}
	if len(data) == 0 && offset >= read.Offsets.HighWatermark {
		return errors.New("the new leader has not caught up with it yet")
	}
	if len(data) == 0 {
		return nil
	}
	b, _, err := batch.Next(data)
	if err != nil {
		return err
	}
	o.reader.Reset(b, o.limits)
	o.end, o.hasRecord = b.NextOffset(), o.reader.Next()
	return nil
}
