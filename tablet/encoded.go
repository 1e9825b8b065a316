package tablet

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	bucket "github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/meta"
)

// Header is the header of a batch. It leaves out the length, version and CRC, which describe one encoding of the batch and are in
// [Batch.Encoded].
type Header struct {
	// BaseOffset is the offset of the first row, and RecordCount the number of rows.
	BaseOffset  int64
	RecordCount int32
	// CommitTimestamp is the time that the tablet assigned, in milliseconds since 1970.
	CommitTimestamp int64
	// LeaderEpoch is higher after each time that the tablet was opened.
	LeaderEpoch int32
	// SchemaID is the index in [Tablet.Schemas] of the schema that the batch was encoded with.
	SchemaID int16
	// AppendOnly says that the batch has no change types.
	AppendOnly bool
	// WriterID and BatchSequence identify an idempotent writer, or both -1.
	WriterID      int64
	BatchSequence int32
}

func headerOf(b arrowbatch.Batch) Header {
	h := b.Header()
	return Header{
		BaseOffset: h.BaseOffset, RecordCount: h.Rows, CommitTimestamp: h.Timestamp, LeaderEpoch: h.LeaderEpoch, SchemaID: h.SchemaID,
		AppendOnly: b.AppendOnly(), WriterID: h.WriterID, BatchSequence: h.Sequence,
	}
}

// AppendEncoded appends batches that are already encoded, such as those of a read with [ReadOptions.Encoded]. It returns an outcome for
// each when all are durable. The batches are copied. Each has this little-endian header of 52 bytes:
//
//	 0 base_offset       int64   ignored; the tablet assigns it
//	 8 length            int32   the bytes after this field
//	12 magic             uint8   1
//	13 commit_timestamp  int64   ignored; the tablet assigns it
//	21 leader_epoch      int32   ignored; the tablet assigns it
//	25 crc               uint32  CRC-32C of all that follows this field
//	29 schema_id         int16   an index in Tablet.Schemas
//	31 attributes        uint8   1 without a primary key, and 0 with one
//	32 last_offset_delta int32   record_count - 1
//	36 writer_id         int64   or -1
//	44 batch_sequence    int32   -1 without a writer
//	48 record_count      int32
//
// With a primary key, one byte for each row's [Change] follows. Then comes one encapsulated Arrow IPC record batch with exactly the
// schema's columns and types. It may be compressed, and may take 32 MiB without compression. Its rows are checked as in [Tablet.Submit].
//
// Each batch has its own writer and sequence number, which work as in [AppendOptions]. So a call can be repeated if no writer has more than
// five batches in it. A writer id may be from another store; [Store.NewWriterID] does not return it afterwards. Two writers of one tablet
// must not have the same id.
//
// at is [AppendOptions.At] for the first batch, and the others are expected right after it. With at, a batch counts as a retry only if its
// original has the expected offset, and is an [ErrOutOfOrderSequence] otherwise.
//
// If one batch is refused, none is appended. After an error as of [Pending.Wait], the batches up to any one of them may be stored.
func (t *Tablet) AppendEncoded(ctx context.Context, at *int64, batches ...[]byte) ([]Appended, error) {
	var size int64
	for _, b := range batches {
		size += int64(len(b))
	}
	pending, err := t.submit(ctx, size, func() (*bucket.Pending, error) {
		accepted, err := t.accept(ctx, batches)
		if err != nil {
			return nil, err
		}
		return t.log.SubmitAt(ctx, bucket.Expectation{First: at, ChecksRetries: true}, accepted...)
	})
	if err == nil {
		_, err = pending.Wait(ctx)
	}
	if err != nil {
		return nil, err
	}
	outcomes := make([]Appended, len(batches))
	for i, outcome := range pending.pending.Batches {
		outcomes[i] = appendedOf(outcome)
	}
	return outcomes, nil
}

// accept returns the batches to store for a caller's, and reserves their writer ids.
func (t *Tablet) accept(ctx context.Context, given [][]byte) ([]arrowbatch.Batch, error) {
	batches := make([]arrowbatch.Batch, len(given))
	highestWriter := int64(-1)
	for i, b := range given {
		if len(b) > arrowbatch.MaxBytes {
			return nil, invalid("batch %d has %d bytes, and the limit is %d", i, len(b), arrowbatch.MaxBytes)
		}
		batch := arrowbatch.Batch(bytes.Clone(b))
		if err := t.checkEncoded(batch); err != nil {
			return nil, invalid("batch %d: %v", i, err)
		}
		highestWriter = max(highestWriter, batch.Header().WriterID)
		batches[i] = t.log.CompressLargeBatch(batch)
	}
	return batches, t.store.reserveWriters(ctx, highestWriter)
}

// checkEncoded refuses what [Tablet.encode] would not produce.
func (t *Tablet) checkEncoded(b arrowbatch.Batch) error {
	if err := b.VerifyBasic(); err != nil {
		return err
	}
	h := b.Header()
	schema := t.schemaOf(h.SchemaID)
	switch {
	case h.Rows == 0:
		return errors.New("it has no rows")
	case schema == nil:
		return fmt.Errorf("the tablet has no schema with the id %d", h.SchemaID)
	case b.AppendOnly() == t.table.Keyed():
		return errors.New("a batch must have change types if the tablet has a primary key, and only then")
	case slices.Contains(b.Changes(), byte(Append)):
		return fmt.Errorf("a changelog does not take the change type %d", Append)
	}
	message, err := b.Message()
	if err != nil {
		return err
	}
	if size := message.DecodedSize(); size > arrowbatch.MaxBytes {
		return fmt.Errorf("its rows take %d bytes without compression, and the limit is %d", size, arrowbatch.MaxBytes)
	}
	rows, err := message.Decode(schema)
	if err != nil {
		return err
	}
	converter, err := arrowcast.Exact(schema, schema)
	if err != nil {
		return err
	}
	_, err = converter.Convert(rows) // which finds nulls and texts that the schema does not allow
	return err
}

// maxForeignWriter bounds the writer ids of other stores, so that a wrong one cannot use up the 48 bits of this store's.
const maxForeignWriter = 1 << 47

// reserveWriters durably keeps [Store.NewWriterID] from returning the ids up to one, whose later owner's appends would count as retries.
func (s *Store) reserveWriters(ctx context.Context, highest int64) error {
	if highest < 0 || uint64(highest) < s.streams.SavedCatalog().NextProducerID() {
		return nil
	}
	if highest > maxForeignWriter {
		return invalid("the writer id %d is neither from this store nor at most %d", highest, int64(maxForeignWriter))
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if _, err := s.metadata.log.Do(ctx, meta.RaiseProducerIDs{Next: uint64(highest) + 1}); err != nil {
		return err
	}
	return s.streams.SaveCatalog(ctx)
}

// encodedBatch returns a stored batch for [ReadOptions.Encoded].
func encodedBatch(stored arrowbatch.Batch) (Batch, error) {
	encoded, err := stored.Basic()
	if err != nil {
		return Batch{}, err
	}
	batch := batchOf(encoded)
	batch.Encoded = encoded
	return batch, nil
}

// projectedBatch is [encodedBatch] with other columns.
func projectedBatch(stored arrowbatch.Batch, rows arrow.RecordBatch) (Batch, error) {
	h := stored.Header()
	projected, err := arrowbatch.Encode(h, rows, stored.Changes(), arrowbatch.None)
	if err != nil {
		return Batch{}, err
	}
	projected.Stamp(h.BaseOffset, h.Timestamp, h.LeaderEpoch)
	return encodedBatch(projected)
}
