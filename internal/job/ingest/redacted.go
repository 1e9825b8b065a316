package ingest

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
)

// redactedHeader marks a record of the errors table that lacks the excluded fields. Its value is the checksum of the original, in
// hexadecimal. The copy is for people: a column or the filter may need the missing fields, so a replay takes the original.
const redactedHeader = "tidemark.redacted"

// maxSkippedOffsets is how many other records are read between two originals, to save a call.
const maxSkippedOffsets = 1000

func checksumText(record *convert.Record) []byte { return fmt.Appendf(nil, "%08x", checksum(record)) }

// originalChecksum returns nil unless a record of the errors table is redacted.
func originalChecksum(record *convert.Record) []byte {
	if last := len(record.Headers) - 1; last >= 0 && record.Headers[last].Key == redactedHeader {
		return record.Headers[last].Value
	}
	return nil
}

// redactor returns the function that makes a record's copy for the errors table. It is not safe for concurrent use.
func (w *worker) redactor() func(context.Context, convert.Record) (convert.Record, error) {
	former := w.presentNames()
	dropped := former.Dropped()
	ofExcluded := convert.NewRedactor(w.def.IngestionSpec, nil, w.o.Schemas)
	ofDroppedToo := convert.NewRedactor(w.def.IngestionSpec, former, w.o.Schemas)
	return func(ctx context.Context, record convert.Record) (convert.Record, error) {
		redactor := ofExcluded
		if mayHaveDropped(&record, dropped) { // any other stays whole, also if it cannot be decoded
			redactor = ofDroppedToo
		}
		if redactor == nil {
			return record, nil
		}
		redacted, changed, err := redactor.Redact(ctx, record)
		if changed && originalChecksum(&record) == nil {
			redacted.Headers = append(slices.Clip(record.Headers), batch.RecordHeader{Key: redactedHeader, Value: checksumText(&record)})
		}
		return redacted, err
	}
}

// restore replaces the redacted ones among the first records of the errors table by their originals, and returns how many records it
// has dealt with: at least one, and fewer than all if the originals take much memory. One that the topic no longer has stays as it is.
func (in input) restore(ctx context.Context, records []convert.Record) (count int, err error) {
	size := 0
	for count < len(records) && size < readReservation {
		if originalChecksum(&records[count]) == nil {
			count++
			continue
		}
		near := nearby(records[count:])
		done, used, err := in.restoreRange(ctx, near, readReservation-size)
		if err != nil {
			return 0, err
		}
		count += done
		size += used
	}
	return count, nil
}

// nearby returns the first records that one read of the topic should cover.
func nearby(records []convert.Record) []convert.Record {
	end := 1
	for end < len(records) && records[end].Partition == records[0].Partition {
		distance := records[end].Offset - records[end-1].Offset
		if distance <= 0 || distance > maxSkippedOffsets {
			break
		}
		end++
	}
	return records[:end]
}

// restoreRange is restore for records of one partition with ascending offsets. It stops once the originals have maxBytes.
func (in input) restoreRange(ctx context.Context, records []convert.Record, maxBytes int) (count, size int, err error) {
	partition := records[0].Partition
	if topic, err := in.topic(); err != nil || partition >= topic.Partitions() {
		return len(records), 0, nil
	}
	state, err := in.state(ctx, partition)
	if err != nil {
		return 0, 0, err
	}
	from := max(records[0].Offset, state.LogStart)
	to := min(records[len(records)-1].Offset+1, state.HighWatermark)
	err = in.records(ctx, partition, from, to, func(originals []convert.Record) (bool, error) {
		for _, original := range originals {
			for count < len(records) && records[count].Offset <= original.Offset {
				if records[count].Offset == original.Offset && bytes.Equal(originalChecksum(&records[count]), checksumText(&original)) {
					records[count] = cloneRecord(original)
					size += len(original.Key) + len(original.Value)
				}
				count++
			}
		}
		return size < maxBytes, nil
	})
	if size < maxBytes {
		count = len(records)
	}
	return count, size, err
}

// cloneRecord lets the batch that a record was read from be freed.
func cloneRecord(record convert.Record) convert.Record {
	record.Key = bytes.Clone(record.Key)
	record.Value = bytes.Clone(record.Value)
	record.Headers = slices.Clone(record.Headers)
	for i, h := range record.Headers {
		record.Headers[i] = batch.RecordHeader{Key: strings.Clone(h.Key), Value: bytes.Clone(h.Value)}
	}
	return record
}
