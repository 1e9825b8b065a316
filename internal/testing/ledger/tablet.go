package ledger

import (
	"errors"
	"fmt"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Tablet is the record of what the writers and readers of one tablet of the library were told. It is for one goroutine. The zero
// value is empty.
type Tablet struct {
	writers map[int64]*tableWriter
	seen    map[seenRow]bool // readers may disagree about an offset
}

type seenRow struct {
	offset int64
	row    tableRow
}

// TabletRows returns the rows that a writer appends under a sequence number, which counts from 0.
func TabletRows(writer int64, sequence int32) arrow.RecordBatch {
	b := array.NewRecordBuilder(memory.DefaultAllocator, tableSchema)
	for i := range int64(tableBatchRows) {
		n := int64(sequence)*tableBatchRows + i + 1
		for c, value := range []int64{writer, n % tableKeys, n} {
			b.Field(c).(*array.Int64Builder).Append(value)
		}
	}
	return b.NewRecordBatch()
}

// Acknowledged records the offsets of a writer's next batch.
func (t *Tablet) Acknowledged(writer, first, last int64) {
	if t.writers == nil {
		t.writers = map[int64]*tableWriter{}
	}
	if t.writers[writer] == nil {
		t.writers[writer] = &tableWriter{}
	}
	w := t.writers[writer]
	w.acks = append(w.acks, protocol.RoutedRows{FirstOffset: first, LastOffset: last})
	w.rows.Add(tableBatchRows)
}

// Seen records that a reader was shown the first row of a writer's batch at an offset.
func (t *Tablet) Seen(offset, writer int64, sequence int32) {
	if t.seen == nil {
		t.seen = map[seenRow]bool{}
	}
	t.seen[seenRow{offset, rowsOf(TabletRows(writer, sequence))[0]}] = true
}

// Verify checks the whole log, once every append is acknowledged: each row is there once, at its acknowledged offset and in its writer's
// order, and what a reader was shown has stayed.
func (t *Tablet) Verify(batches []arrow.RecordBatch) (err error) {
	var log []tableRow
	for _, batch := range batches {
		log = append(log, rowsOf(batch)...)
	}
	extra := int64(len(log))
	for id, w := range t.writers {
		err = errors.Join(err, w.verify(id, map[int32][]tableRow{0: log}))
		extra -= w.rows.Load()
	}
	if extra != 0 {
		err = errors.Join(err, fmt.Errorf("ledger: the tablet has %+d rows against those written", extra))
	}
	for seen := range t.seen {
		offset, row := seen.offset, seen.row
		if offset >= int64(len(log)) || log[offset] != row {
			return errors.Join(err, fmt.Errorf("ledger: a reader saw %+v at offset %d, and it is not there", row, offset))
		}
	}
	return err
}

func rowsOf(batch arrow.RecordBatch) (rows []tableRow) {
	column := func(c int) []int64 { return batch.Column(c).(*array.Int64).Values() }
	for i, writer := range column(0) {
		rows = append(rows, tableRow{writer, column(1)[i], column(2)[i]})
	}
	return rows
}
