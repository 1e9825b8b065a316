package laketable

import (
	"context"
	"encoding/binary"
	"fmt"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
)

// fewOffsets is the number up to which it pays to read the offsets of a row group before its other columns.
const fewOffsets = 512

// runScan reads the rows that have some offsets from a sorted run of a log table, with the types that its files have. It is used once.
type runScan struct {
	table   *Table
	def     Definition
	run     fileRun
	columns arrowcast.Version
	offsets Range
	// selector is nil if all rows are wanted.
	selector selector

	file *scan // the one that was opened last
	// found counts the decoded rows that have the offsets, and skipped says that the selector has refused a file or row group.
	found     int64
	skipped   bool
	bytesRead int64
}

// selector narrows a [runScan].
type selector interface {
	wantsFile(context.Context, *dataFile) (bool, error)
	// opened is called before any row group of a file is read.
	opened(context.Context, *scan) error
	// wantsGroup is about the next row group of a scan.
	wantsGroup(*scan) bool
	// wantedRows may return none.
	wantedRows(context.Context, *scan, scanned) (scanned, error)
}

// everything is the selector of a copy.
type everything struct{}

func (everything) wantsFile(context.Context, *dataFile) (bool, error) { return true, nil }
func (everything) opened(context.Context, *scan) error                { return nil }
func (everything) wantsGroup(*scan) bool                              { return true }

func (everything) wantedRows(_ context.Context, _ *scan, part scanned) (scanned, error) {
	return part, nil
}

// each passes the rows to use in the order of their keys.
func (r *runScan) each(ctx context.Context, use func(scanned) error) error {
	if r.selector == nil {
		r.selector = everything{}
	}
	for _, f := range r.run.files {
		if err := r.eachOfFile(ctx, f, use); err != nil {
			return err
		}
	}
	if r.skipped {
		return nil
	}
	return r.table.checkFound(r.run, r.found, r.offsets)
}

// checkFound returns an error unless a run had a row for each of some offsets.
func (t *Table) checkFound(r fileRun, found int64, offsets Range) error {
	if found != offsets.Rows() {
		return fmt.Errorf("%s: its sorted run has %d rows for the %s", t.storage.key(r.first.name), found, offsets)
	}
	return nil
}

func (r *runScan) eachOfFile(ctx context.Context, f *dataFile, use func(scanned) error) error {
	if wanted, err := r.selector.wantsFile(ctx, f); !wanted {
		r.skipped = true
		return err
	}
	s, err := r.table.openScan(ctx, r.def, f, r.columns, true)
	if err != nil {
		return err
	}
	defer func() { r.bytesRead += s.file.TakeBytesRead() }()
	s.keepStoredTypes()
	r.file = s
	if err := r.selector.opened(ctx, s); err != nil {
		return err
	}
	for group := range s.file.Groups() {
		if err := r.eachOfGroup(ctx, s, use); err != nil {
			return err
		}
		s.toGroup(group + 1)
	}
	return nil
}

func (r *runScan) eachOfGroup(ctx context.Context, s *scan, use func(scanned) error) (err error) {
	if !s.mayHave(r.offsets) {
		return nil
	}
	if !r.selector.wantsGroup(s) {
		r.skipped = true
		return nil
	}
	end := s.position + s.atGroup()
	if r.offsets.Rows() <= fewOffsets && r.run.rows > minGroupRows {
		end, err = s.endOfOffsets(ctx, r.offsets)
	}
	for err == nil && s.position < end {
		var part scanned
		part, err = r.next(ctx, s)
		if err == nil && part.rows != nil {
			err = use(part)
		}
	}
	return err
}

// next returns the wanted rows of a scan's next batch, which may be none.
func (r *runScan) next(ctx context.Context, s *scan) (scanned, error) {
	part, err := s.next(ctx)
	if err == nil {
		part, err = part.within(r.offsets)
	}
	if err != nil || part.rows == nil {
		return scanned{}, err
	}
	r.found += part.rows.NumRows()
	return r.selector.wantedRows(ctx, s, part)
}

// byOffset returns rows of a sorted run in the order of their offsets.
type byOffset struct {
	sorter sorter
	key    string // of the first file
	schema *arrow.Schema
	// left is the offsets that have not been returned. If sparse is set, some are missing.
	left   Range
	sparse bool
}

// sortByOffset reads all the rows. The caller closes the result.
func (r *runScan) sortByOffset(ctx context.Context) (*byOffset, error) {
	storage := r.table.storage
	b := &byOffset{sorter: sorter{space: storage.sortSpace()}, key: storage.key(r.run.first.name), left: r.offsets}
	err := r.each(ctx, func(part scanned) error {
		b.schema = part.rows.Schema()
		return b.sorter.add(ctx, part.packed(offsetKeys(part.offsets)))
	})
	if err == nil {
		err = b.sorter.finish(ctx)
	}
	if err != nil {
		b.close()
		return nil, err
	}
	b.sparse = b.sorter.rows != r.offsets.Rows()
	return b, nil
}

func offsetKeys(offsets []int64) arrow.Array {
	keys := make([]byte, 0, 8*len(offsets))
	ends := make([]int32, 1, len(offsets)+1)
	for _, offset := range offsets {
		keys = binary.BigEndian.AppendUint64(keys, uint64(offset))
		ends = append(ends, int32(len(keys)))
	}
	return binaryArray(keys, ends)
}

// next returns further rows, or io.EOF.
func (b *byOffset) next() (scanned, error) {
	sorted, err := b.sorter.next()
	if err != nil {
		return scanned{}, err
	}
	part := unpacked(sorted, b.schema)
	for _, offset := range part.offsets {
		if offset < b.left.From { // and so another is missing
			return scanned{}, fmt.Errorf("%s: its sorted run has offset %d twice", b.key, offset)
		}
		b.left.From = offset + 1
	}
	return part, nil
}

func (b *byOffset) close() { b.sorter.close() }
