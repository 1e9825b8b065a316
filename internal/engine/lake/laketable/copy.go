package laketable

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketypes"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
)

// openCopy reads rows for [dataWriter.writeCopy].
func (w *dataWriter) openCopy(ctx context.Context, f *dataFile) (*scan, error) {
	s, err := w.table.openScan(ctx, w.def, f, w.def.newest(), !w.def.keyed())
	if err != nil {
		return nil, err
	}
	s.keepStoredTypes()
	return s, nil
}

func (w *dataWriter) writeCopy(ctx context.Context, from *scan, rows arrow.RecordBatch, offset int64, times []int64) error {
	rows, err := laketypes.Convert(rows, from.columns, w.def.newest())
	if err != nil {
		return fmt.Errorf("%s: %w", from.key, err)
	}
	return w.write(ctx, rows, w.def.newest().ID, offset, times)
}

// copyRange writes some offsets of a log table's run. It reads no row group without any.
func (w *dataWriter) copyRange(ctx context.Context, r fileRun, offsets Range) error {
	if r.isSorted() {
		return w.copySorted(ctx, &runScan{table: w.table, def: w.def, run: r, columns: w.def.newest(), offsets: offsets})
	}
	f := r.files[0]
	s, err := w.openCopy(ctx, f)
	if err != nil {
		return err
	}
	from, to := offsets.From-f.entry.offset, offsets.To-f.entry.offset
	s.seek(from)
	for s.position < to {
		part, err := s.next(ctx)
		if err != nil {
			return err
		}
		if s.position <= from {
			continue
		}
		part = part.slice(from, to)
		if err := w.writeCopy(ctx, s, part.rows, f.entry.offset+part.position, part.times); err != nil {
			return err
		}
	}
	return nil
}

// copySorted writes some offsets of a sorted run. It restores their order only if they do not all go into one sorted run.
func (w *dataWriter) copySorted(ctx context.Context, s *runScan) error {
	if err := w.flush(ctx); err != nil {
		return err
	}
	if w.arrangement.sorts() && !w.isFull(s.offsets.Rows()) {
		return w.collectSorted(ctx, s)
	}
	rows, err := s.sortByOffset(ctx)
	if err != nil {
		return err
	}
	defer rows.close()
	for {
		part, err := rows.next()
		if err == io.EOF {
			return nil
		}
		if err == nil {
			err = w.writeCopy(ctx, s.file, part.rows, part.offsets[0], part.times)
		}
		if err != nil {
			return err
		}
	}
}

// collectSorted adds some offsets of a sorted run to the next sorted run.
func (w *dataWriter) collectSorted(ctx context.Context, s *runScan) error {
	var copied int64
	err := s.each(ctx, func(part scanned) (err error) {
		if part.rows, err = laketypes.Convert(part.rows, s.file.columns, w.def.newest()); err != nil {
			return fmt.Errorf("%s: %w", s.file.key, err)
		}
		partition, _ := leadingPartition(part.rows, w.def.declaredPartitions())
		if copied == 0 && (s.offsets.From != w.offset || !w.isIn(partition)) {
			if err := w.endRun(ctx); err != nil {
				return err
			}
		}
		copied += part.rows.NumRows()
		return w.collect(ctx, part, partition)
	})
	w.offset = s.offsets.To
	return err
}

// copyLive writes the rows of a primary-key table's run that are not deleted.
func (w *dataWriter) copyLive(ctx context.Context, r fileRun) error {
	for _, f := range r.files {
		if err := w.copyLiveOf(ctx, f); err != nil {
			return err
		}
	}
	return nil
}

func (w *dataWriter) copyLiveOf(ctx context.Context, f *dataFile) error {
	return w.table.eachLive(ctx, w.def, f, func(rows arrow.RecordBatch) error { return w.write(ctx, rows, w.def.newest().ID, 0, nil) })
}

// EachLive passes the rows of a primary-key table's bucket to use, in the newest schema. If the bucket [Table.Shares] its files,
// the rows of the partition's other buckets are among them.
func (t *Table) EachLive(ctx context.Context, def Definition, b Bucket, use func(arrow.RecordBatch) error) (err error) {
	defer recoverCorrupt(&err)
	for _, f := range slices.Concat(t.files[b], t.files[b.Shared()]) {
		if err := t.eachLive(ctx, def, f, use); err != nil {
			return err
		}
	}
	return nil
}

func (t *Table) eachLive(ctx context.Context, def Definition, f *dataFile, use func(arrow.RecordBatch) error) error {
	deleted := newRowSet(f)
	if err := t.readDeletes(ctx, f, f.deletes, deleted); err != nil {
		return err
	}
	s, err := t.openScan(ctx, def, f, def.newest(), false)
	if err != nil {
		return err
	}
	s.keepStoredTypes()
	return s.each(ctx, func(part scanned) (err error) {
		var kept []int32
		for row := range part.rows.NumRows() {
			if !deleted.has(part.position + row) {
				kept = append(kept, int32(row))
			}
		}
		if len(kept) == 0 {
			return nil
		}
		live := part.rows
		if len(kept) < int(live.NumRows()) {
			live, err = arrowcast.Take(live, kept)
			if err != nil {
				return err
			}
		}
		live, err = laketypes.Convert(live, s.columns, def.newest())
		if err != nil {
			return fmt.Errorf("%s: %w", s.key, err)
		}
		return use(live)
	})
}
