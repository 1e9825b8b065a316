package mirrorfetch

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"

	"github.com/tidemark-io/tidemark/batch"
)

// A divergence says why a partition no longer continues the source's log. Retrying does not help.
type divergence string

func (d divergence) Error() string { return string(d) }

func diverged(format string, args ...any) error { return divergence(fmt.Sprintf(format, args...)) }

func otherRecords(offset int64) error {
	return diverged("the source has other records at offset %d than were copied: it was truncated or re-created", offset)
}

// decodeLimits bound the few batches that are decompressed.
var decodeLimits = batch.Limits{MaxRecordBytes: 128 << 20, MaxDecompressedBytes: 1 << 30}

// split returns the verified batches of a fetch response, which may end within one.
func split(data []byte) (batches []batch.Batch, err error) {
	for next := int64(0); ; {
		b, rest, err := batch.Next(data)
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return batches, nil
		}
		if _, old := errors.AsType[*batch.MagicError](err); old {
			return nil, diverged("the source has records in the format of Kafka 0.10 or older; let them expire or delete them there")
		}
		if err == nil {
			err = errors.Join(b.Header().Check(), b.VerifyCRC())
		}
		if err == nil && b.BaseOffset() < next {
			err = fmt.Errorf("offset %d follows offset %d", b.BaseOffset(), next-1)
		}
		if err != nil {
			return nil, fmt.Errorf("the source sent a corrupt batch: %w", err)
		}
		batches = append(batches, b)
		data, next = rest, b.NextOffset()
	}
}

// from drops the records below an offset. A batch that begins below it is rebuilt: the source's log starts inside that batch,
// or the source forms its batches anew for each fetch.
func from(batches []batch.Batch, offset int64) ([]batch.Batch, error) {
	for len(batches) > 0 && batches[0].NextOffset() <= offset {
		batches = batches[1:]
	}
	if len(batches) == 0 || batches[0].BaseOffset() >= offset {
		return batches, nil
	}
	rest, err := cut(batches[0], offset)
	if err != nil {
		return nil, fmt.Errorf("the source's batch at offset %d: %w", batches[0].BaseOffset(), err)
	}
	return append([]batch.Batch{rest}, batches[1:]...), nil
}

func cut(b batch.Batch, offset int64) (batch.Batch, error) {
	h := b.Header()
	skipped := int32(offset - h.BaseOffset)
	h.BaseOffset = offset
	h.LastOffsetDelta -= skipped
	if h.BaseSequence >= 0 {
		h.BaseSequence = batch.IncrementSequence(h.BaseSequence, skipped)
	}
	builder := batch.NewBuilder(h.BuilderOptions())
	records := b.Records(decodeLimits)
	defer records.Close()
	for records.Next() {
		if r := records.Record(); r.Offset >= offset {
			builder.AddAt(r.Offset, r.Timestamp, r.Key, r.Value, r.Headers...)
		}
	}
	if err := records.Err(); err != nil {
		return nil, err
	}
	if builder.Count() == 0 {
		return batch.RetainEmpty(h), nil
	}
	return builder.Build()
}

// compare returns a [divergence] unless the source's batch at our last offset, or the next one after it, agrees with our last batch.
// Compaction on either side may have removed records from them.
func compare(ours, theirs batch.Batch, compacted bool) error {
	if ours.BaseOffset() == theirs.BaseOffset() && ours.CRC() == theirs.CRC() {
		return nil
	}
	differ := otherRecords(ours.LastOffset())
	if theirs.BaseOffset() > ours.LastOffset() {
		if compacted {
			return nil
		}
		return differ
	}
	if ours.Count() > 0 && theirs.Count() > 0 && ours.ProducerID() != theirs.ProducerID() {
		return differ
	}
	ourRecords, err := digests(ours)
	if err != nil {
		return err
	}
	theirRecords, err := digests(theirs)
	if err != nil {
		return err
	}
	common := 0
	for offset, digest := range ourRecords {
		other, ok := theirRecords[offset]
		if ok && !bytes.Equal(digest, other) {
			return differ
		}
		if ok {
			common++
		}
	}
	sameBounds := ours.LastOffset() == theirs.LastOffset() // compaction keeps them
	if common == 0 && (!compacted || !sameBounds) {
		return differ
	}
	return nil
}

// digests returns a hash of each record by its offset.
func digests(b batch.Batch) (map[int64][]byte, error) {
	all := map[int64][]byte{}
	records := b.Records(decodeLimits)
	defer records.Close()
	for records.Next() {
		r, hash := records.Record(), sha256.New()
		_, _ = fmt.Fprintln(hash, r.Timestamp, len(r.Key))
		hash.Write(r.Key)
		hash.Write(r.Value)
		all[r.Offset] = hash.Sum(nil)
	}
	return all, records.Err()
}
