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

// round stores the records of chunks, and moves the progress past them.
func (r *run) round(ctx context.Context, chunks []chunk) error {
	defer func() {
		for i := range chunks {
			r.release(&chunks[i].held)
		}
	}()
	count := int64(0)
	for _, c := range chunks {
		if c.rows != nil {
			count += c.rows.NumRows()
		}
	}
	records := make([]convert.Record, 0, count)
	for _, c := range chunks {
		if c.missed == 0 {
			records = appendRecords(records, c.rows)
			continue
		}
		if err := r.storeRecords(ctx, records); err != nil {
			return err
		}
		records = records[:0]
		if err := r.reportGap(ctx, c); err != nil {
			return err
		}
	}
	if err := r.storeRecords(ctx, records); err != nil {
		return err
	}
	r.update(func(p *progress) {
		for _, c := range chunks {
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

// storeRecords stores records together if it can, and otherwise in consecutive groups.
func (r *run) storeRecords(ctx context.Context, records []convert.Record) error {
	for len(records) > 0 {
		err := r.storeTogether(ctx, records)
		at, split := errors.AsType[splitAt](err)
		if errors.Is(err, convert.ErrSplit) {
			at, split = splitAt(len(records)/2), true
		}
		if !split || len(records) == 1 {
			return err
		}
		at = max(at, 1)
		if err := r.storeRecords(ctx, records[:at]); err != nil {
			return err
		}
		records = records[at:]
	}
	return nil
}

func (r *run) storeTogether(ctx context.Context, records []convert.Record) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	table, b, err := r.prepare(ctx, records)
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
func (r *run) prepare(ctx context.Context, records []convert.Record) (*tablecatalog.Table, *convert.Batch, error) {
	if r.TableID == 0 {
		b, err := r.bind(ctx, records)
		return nil, b, err
	}
	table, err := r.table()
	if err != nil {
		return nil, nil, err
	}
	changes, err := r.converter.Decode(ctx, records, table.Newest().Schema)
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
