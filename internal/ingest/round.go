package ingest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tidemark-io/tidemark/internal/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// round is chunks that are stored together.
type round struct {
	chunks []chunk
	// records has those of all chunks, unless decoded is nil.
	records []convert.Record
	decoded *decoded
}

// decoded is what records say for one schema of the table.
type decoded struct {
	schemaID int16
	changes  *convert.Changes
}

// decodeRound changes nothing, so it may run beside the storing of an earlier round. What it cannot decode is left to storeRound,
// which also reports the error.
func (r *run) decodeRound(ctx context.Context, chunks []chunk) *round {
	next := &round{chunks: chunks}
	table, err := r.table()
	if r.TableID == 0 || err != nil || slices.ContainsFunc(chunks, func(c chunk) bool { return c.missed > 0 }) {
		return next
	}
	err = r.guarded(ctx, func(ctx context.Context) error {
		records := recordsOf(chunks)
		changes, err := r.ahead.Decode(ctx, records, table.Newest().Schema)
		if err == nil {
			next.records, next.decoded = records, &decoded{table.Newest().ID, changes}
		}
		return err
	})
	if err != nil { // a panic may leave half a row behind
		r.ahead = r.newConverter(r.Truncation)
	}
	return next
}

// recordsOf takes chunks that are no gaps.
func recordsOf(chunks []chunk) []convert.Record {
	count := int64(0)
	for _, c := range chunks {
		count += c.rows.NumRows()
	}
	records := make([]convert.Record, 0, count)
	for _, c := range chunks {
		records = appendRecords(records, c.rows)
	}
	return records
}

// releaseRound frees the memory of a round, which may be nil.
func (r *run) releaseRound(done *round) {
	if done == nil {
		return
	}
	for i := range done.chunks {
		r.release(&done.chunks[i].held)
	}
	*done = round{}
}

// storeRound stores the records of a round, and moves the progress past them.
func (r *run) storeRound(ctx context.Context, current *round) error {
	chunks, records := current.chunks, current.records
	for {
		gap := slices.IndexFunc(chunks, func(c chunk) bool { return c.missed > 0 })
		if gap < 0 {
			break
		}
		if err := r.storeRecords(ctx, recordsOf(chunks[:gap]), nil); err != nil {
			return err
		}
		if err := r.reportGap(ctx, chunks[gap]); err != nil {
			return err
		}
		chunks = chunks[gap+1:]
	}
	if current.decoded == nil {
		records = recordsOf(chunks)
	}
	if err := r.storeRecords(ctx, records, current.decoded); err != nil {
		return err
	}
	r.update(func(p *progress) {
		for _, c := range current.chunks {
			p.at(c.partition).Next = c.next
		}
	})
	return nil
}

func (r *run) reportGap(ctx context.Context, gap chunk) error {
	first := convert.Record{Partition: gap.partition, Offset: gap.next - gap.missed, Timestamp: -1}
	failure := convert.Failure{Err: fmt.Errorf("the offsets %d to %d were deleted from the topic before they were read", first.Offset, gap.next-1)}
	r.log.Warn("an ingestion has missed records", "partition", gap.partition, "error", failure.Err)
	if err := r.reject(ctx, []convert.Record{first}, []convert.Failure{failure}); err != nil {
		return err
	}
	r.update(func(p *progress) {
		*p.at(gap.partition) = position{Next: gap.next}
		p.Missed += gap.missed
		p.LastError = explain(&first, failure.Err)
	})
	return nil
}

// splitAt is the error of records that must be stored as those before an index, and then the others.
type splitAt int

func (splitAt) Error() string { return "the records must be stored in two steps" }

// storeRecords stores records together if it can, and otherwise in consecutive groups. known may be nil.
func (r *run) storeRecords(ctx context.Context, records []convert.Record, known *decoded) error {
	for len(records) > 0 {
		err := r.storeTogether(ctx, records, known)
		at, split := errors.AsType[splitAt](err)
		if errors.Is(err, convert.ErrSplit) {
			at, split = splitAt(len(records)/2), true
		}
		if !split || len(records) == 1 {
			return err
		}
		at = max(at, 1)
		if err := r.storeRecords(ctx, records[:at], nil); err != nil {
			return err
		}
		records, known = records[at:], nil
	}
	return nil
}

func (r *run) storeTogether(ctx context.Context, records []convert.Record, known *decoded) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	table, b, err := r.prepare(ctx, records, known)
	if err != nil {
		return err
	}
	slices.SortFunc(b.Failures, func(a, b convert.Failure) int { return cmp.Compare(a.Index, b.Index) })
	if len(b.Failures) > 0 && r.OnError == protocol.OnErrorPause && len(records) > 1 {
		return splitAt(b.Failures[0].Index)
	}
	// The errors come first. Once a bucket is past a record, that is never stored there, even if it fits when it is read again.
	if err := r.reject(ctx, records, b.Failures); err != nil {
		return err
	}
	if len(b.Index) > 0 {
		refused, err := r.write(ctx, table, records, b)
		if err != nil {
			return err
		}
		b.Failures = append(b.Failures, refused...)
	}
	r.advance(records, b)
	r.recovered(wholeIngestion)
	return nil
}

// prepare converts records, after creating or changing the table for them.
func (r *run) prepare(ctx context.Context, records []convert.Record, known *decoded) (*tablecatalog.Table, *convert.Batch, error) {
	if r.TableID == 0 {
		b, err := r.bind(ctx, records)
		return nil, b, err
	}
	table, err := r.table()
	if err != nil {
		return nil, nil, err
	}
	changes, err := r.changesOf(ctx, records, table, known)
	if err != nil {
		return nil, nil, err
	}
	if b, err := r.truncate(ctx, records, changes); b != nil || err != nil {
		return table, b, err
	}
	if table, err = r.grow(ctx, table, records, changes); err != nil {
		return nil, nil, err
	}
	b, err := r.converter.Assemble(ctx, records, changes, table.Newest().Schema, table.Options.PrimaryKey)
	return table, b, err
}

// changesOf decodes records, unless that was done for the schema that the table still has.
func (r *run) changesOf(ctx context.Context, records []convert.Record, table *tablecatalog.Table, known *decoded) (*convert.Changes, error) {
	if known != nil && known.schemaID == table.Newest().ID {
		return known.changes, nil
	}
	return r.converter.Decode(ctx, records, table.Newest().Schema)
}

func (r *run) advance(records []convert.Record, b *convert.Batch) {
	r.update(func(p *progress) {
		for i := range records {
			record := &records[i]
			if i+1 == len(records) || records[i+1].Partition != record.Partition {
				*p.at(record.Partition) = position{Next: record.Offset + 1, Last: record.Offset, Sum: checksum(record)}
			}
		}
		p.Records += int64(len(records)-len(b.Failures)) - b.Tombstones
		p.Tombstones += b.Tombstones
		p.Errors += int64(len(b.Failures))
		if len(b.Failures) > 0 {
			last := b.Failures[len(b.Failures)-1]
			p.LastError = explain(&records[last.Index], last.Err)
		}
	})
}

func explain(record *convert.Record, err error) string {
	return shorten(fmt.Sprintf("partition %d, offset %d: %v", record.Partition, record.Offset, err))
}
