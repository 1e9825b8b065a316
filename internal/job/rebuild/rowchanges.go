package rebuild

import (
	"context"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/bitutil"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// An UPDATE, DELETE or MERGE on a log is a rebuild that leaves out the rows at some offsets, replaces others, and adds those of a staged table.

const (
	// A page of an [OffsetSet] has a bit for each of pageOffsets offsets. maxPages bounds a set to about 100 MiB.
	pageOffsets = 4096
	maxPages    = 1 << 17
)

// OffsetSet names rows of a log table. It must not be nil to add to it.
type OffsetSet map[offsetPage][]byte

type offsetPage struct {
	bucket meta.BucketID
	number int64
}

const pageFormat = "%d/%d/%d/%d"

// MarshalText implements [encoding.TextMarshaler].
func (p offsetPage) MarshalText() ([]byte, error) {
	return fmt.Appendf(nil, pageFormat, p.bucket.Table, p.bucket.Partition, p.bucket.Bucket, p.number), nil
}

// UnmarshalText implements [encoding.TextUnmarshaler].
func (p *offsetPage) UnmarshalText(text []byte) error {
	_, err := fmt.Sscanf(string(text), pageFormat, &p.bucket.Table, &p.bucket.Partition, &p.bucket.Bucket, &p.number)
	return err
}

// Add reports false if the set has the row already.
func (s OffsetSet) Add(b meta.BucketID, offset int64) (isNew bool, _ error) {
	if offset < 0 {
		return false, invalid("a row has the offset %d", offset)
	}
	page := offsetPage{bucket: b, number: offset / pageOffsets}
	bits := s[page]
	if bits == nil {
		if len(s) == maxPages {
			return false, invalid("the changed rows are spread over more than %d offsets; change fewer at once", maxPages*pageOffsets)
		}
		bits = make([]byte, pageOffsets/8)
		s[page] = bits
	}
	isNew = !bitutil.BitIsSet(bits, int(offset%pageOffsets))
	bitutil.SetBit(bits, int(offset%pageOffsets))
	return isNew, nil
}

// apply returns the rows that the set lacks, and their positions.
func (s OffsetSet) apply(all numberedRows) (arrow.RecordBatch, []int32, error) {
	var positions []int32
	var page offsetPage
	var bits []byte
	for row, o := range all.origins {
		if next := (offsetPage{bucket: o.from.id, number: o.number / pageOffsets}); next != page {
			page = next
			bits = s[page]
		}
		if bits == nil || !bitutil.BitIsSet(bits, int(o.number%pageOffsets)) {
			positions = append(positions, int32(row))
		}
	}
	rows, err := take(all.rows, positions)
	return rows, positions, err
}

// RowChanges is what a statement does to a log. It is stored with the rebuild.
type RowChanges struct {
	// Load repeats the record's Statement, for nodes of release 0.11.0.
	Load string `json:"load"`
	// Removed has RemovedRows rows. It is stored in the place of a condition.
	Removed     OffsetSet `json:"-"`
	RemovedRows int64     `json:"removed_rows"`
	// Added is a log with one bucket whose first AddedRows rows have the version Schema of the old table's columns. The statement keeps
	// it until the rebuild has ended, which stops without it.
	Added     meta.TableID `json:"added,omitempty"`
	AddedRows int64        `json:"added_rows,omitempty"`
	Schema    int16        `json:"schema"`
	// Updated is like Added, with a last column that has the [Position] of the row which each replaces. Removed lacks those rows.
	// It needs [meta.LevelRelease0120].
	Updated     meta.TableID `json:"updated,omitempty"`
	UpdatedRows int64        `json:"updated_rows,omitempty"`
}

// copyAdded writes the rows that a statement adds. The staged buckets take each once, as they do those of the old table.
func (c *copier) copyAdded(ctx context.Context) error {
	a := c.attempt
	if a.record.Changes == nil || c.hasAdded {
		return nil
	}
	toRows, err := a.plan.newTransform(a.old.Newest().Schema, a.staged.Newest().Schema)
	if err != nil {
		return err
	}
	var next int64
	err = a.eachAdded(ctx, func(rows arrow.RecordBatch, from *bucket) error {
		all := numberedRows{rows: rows, origins: appendOrigins(nil, origin{from: from, number: next}, rows.NumRows())}
		next += rows.NumRows()
		_, err := a.convertAndWrite(ctx, toRows, all, func(int64) string { return "a row of the statement" })
		return err
	})
	c.hasAdded = err == nil
	return err
}

// eachAdded visits in order the rows that a statement adds, with the old table's newest columns.
func (a *attempt) eachAdded(ctx context.Context, visit func(rows arrow.RecordBatch, from *bucket) error) error {
	changes := a.record.Changes
	return a.eachStaged(ctx, changes.Added, changes.AddedRows, func(rows arrow.RecordBatch, from *bucket) error {
		return a.toNewest().Each(rows, func(part arrow.RecordBatch) error { return visit(part, from) })
	})
}

// toNewest converts the rows of a statement to the old table's newest columns.
func (a *attempt) toNewest() *arrowcast.Converter {
	return arrowcast.ByID(a.old.Versions[a.record.Changes.Schema], a.old.Newest())
}

// eachStaged visits in order the first rows of a statement's staged table.
func (a *attempt) eachStaged(ctx context.Context, id meta.TableID, count int64, visit func(rows arrow.RecordBatch, from *bucket) error) error {
	if count == 0 {
		return nil
	}
	staged, err := a.o.Catalog.ByID(id)
	if err == nil {
		from := slices.Collect(bucketsOf(staged))[0]
		err = a.service.scan(ctx, from.rangeTicket(staged, 0, count), func(rows arrow.RecordBatch, _ protocol.Batch) error {
			if rows.NumRows() == 0 {
				return nil
			}
			return visit(rows, &from)
		})
	}
	if kind := tableservice.KindOf(err); kind == tableservice.NotFound || kind == tableservice.OutOfRange {
		return &StopError{Reason: "its statement was cut off, or has lost its rows"}
	}
	return err
}

// checkAllRemoved keeps an added row from bringing back one that was trimmed or has expired since the statement read it.
func (c *copier) checkAllRemoved() error {
	changes := c.attempt.record.Changes
	if changes == nil || changes.AddedRows == 0 || c.leftOut.Load() == changes.RemovedRows {
		return nil
	}
	return &StopError{Reason: "rows that its statement changes were removed meanwhile; run that again"}
}
