package laketable

import (
	"context"
	"math/rand/v2"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/engine/lake/lakefile"
	"github.com/tidemark-io/tidemark/internal/engine/lake/laketypes"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
)

// Small batches are joined up to these limits, because converting and encoding cost much per batch.
const (
	joinedRows  = 4 << 10
	joinedBytes = 1 << 20
	maxJoined   = 512 // batches
)

// sliceRows bounds how far one batch overfills a row group.
const sliceRows = 32 << 10

// maxFileWeight bounds an unsorted file by [arrangement.weigh]. It is above what a merge plans, which therefore writes one run.
const maxFileWeight = 2 * defaultFileBytes

// timeField has the commit time of each row of a log table, in ms since 1970. Engines do not see it.
var timeField = laketypes.StoredField(laketypes.HiddenPrefix+"commit_time", arrow.PrimitiveTypes.Int64, false, laketypes.HiddenIDs)

// dataWriter writes the rows of one bucket as data files in the newest schema.
type dataWriter struct {
	table       *Table
	def         Definition
	bucket      Bucket
	mapping     *laketypes.Mapping
	arrangement arrangement
	fileBytes   int64 // of a run
	shape       runShape

	// The rows that are not encoded yet. In a log table they start at offset and have times.
	pending                   []arrow.RecordBatch
	pendingSchema             int16
	pendingRows, pendingBytes int64
	offset                    int64
	times                     []int64

	// The run that is being written is unsorted until it has all its rows, if there is a sort order, and otherwise open.
	unsorted *unsortedRun
	open     *lakefile.Writer
	file     File // the open one
	files    []File
}

func (t *Table) newDataWriter(def Definition, b Bucket, fileBytes int64) (*dataWriter, error) {
	mapping, err := laketypes.New(def.newest())
	return &dataWriter{table: t, def: def, bucket: b, mapping: mapping, arrangement: def.arrangement(), fileBytes: fileBytes, shape: defaultShape}, err
}

// write adds rows. offset and times are for a log table.
func (w *dataWriter) write(ctx context.Context, rows arrow.RecordBatch, schemaID int16, offset int64, times []int64) error {
	size := sizeOf(rows)
	large := rows.NumRows() >= joinedRows || size >= joinedBytes
	gap := !w.def.keyed() && offset != w.offset+w.pendingRows
	if large || gap || schemaID != w.pendingSchema {
		if err := w.flush(ctx); err != nil {
			return err
		}
	}
	if gap {
		if err := w.endRun(ctx); err != nil {
			return err
		}
		w.offset = offset
	}
	w.pending = append(w.pending, rows)
	w.pendingSchema = schemaID
	w.times = append(w.times, times...)
	w.pendingRows += rows.NumRows()
	w.pendingBytes += size
	if w.pendingRows >= joinedRows || w.pendingBytes >= joinedBytes || len(w.pending) >= maxJoined {
		return w.flush(ctx)
	}
	return nil
}

func (w *dataWriter) flush(ctx context.Context) error {
	if w.pendingRows == 0 {
		return nil
	}
	version, err := w.def.version(w.pendingSchema)
	if err != nil {
		return err
	}
	rows := arrowbatch.Concatenate(version.Schema, w.pending)
	if version.ID != w.def.newest().ID {
		if rows, err = laketypes.Convert(rows, version, w.def.newest()); err != nil {
			return err
		}
	}
	for from := int64(0); from < w.pendingRows; {
		slice := rows.NewSlice(from, w.pendingRows)
		if !w.arrangement.sorts() { // a sorter would count the whole batch for each slice
			slice = slice.NewSlice(0, min(sliceRows, slice.NumRows()))
		}
		partition, length := leadingPartition(slice, w.def.declaredPartitions())
		if err := w.add(ctx, slice.NewSlice(0, length), partition, from); err != nil {
			return err
		}
		from += length
	}
	w.offset += w.pendingRows
	w.pending = nil
	w.times = nil
	w.pendingRows = 0
	w.pendingBytes = 0
	return ctx.Err()
}

// add writes rows of one partition, which are the pending ones from a position on.
func (w *dataWriter) add(ctx context.Context, rows arrow.RecordBatch, partition Partition, from int64) error {
	if w.isFull(0) || !w.isIn(partition) {
		if err := w.endRun(ctx); err != nil {
			return err
		}
	}
	part := scanned{rows: rows}
	var name fileName
	if !w.def.keyed() {
		part.times = w.times[from:][:rows.NumRows()]
		name.offset = w.offset + from
		name.time = part.times[0]
	}
	if w.arrangement.sorts() {
		if !w.def.keyed() {
			part.offsets = consecutive(name.offset, rows.NumRows())
		}
		return w.collect(ctx, part, partition)
	}
	if w.open == nil {
		name.dataID = rand.Uint64()
		if err := w.startFile(ctx, name, partition, 0); err != nil {
			return err
		}
	}
	return w.encode(part, w.pendingBytes*rows.NumRows()/w.pendingRows)
}

// isFull reports whether the run that is being written has reached its size, or would with so many further rows.
func (w *dataWriter) isFull(further int64) bool {
	var rows, bytes int64
	switch {
	case w.unsorted != nil:
		rows, bytes = w.unsorted.sorter.rows, w.unsorted.sorter.spilledBytes()
	case w.open != nil:
		rows, bytes = w.file.Rows, w.open.Size()
	}
	maxWeight := int64(maxFileWeight)
	if w.arrangement.sorts() {
		maxWeight *= targetsPerRun
	}
	return bytes >= w.fileBytes || w.arrangement.weigh(rows+further) >= maxWeight
}

// isIn reports whether the run that is being written, if any, is of a partition.
func (w *dataWriter) isIn(partition Partition) bool {
	if w.unsorted != nil {
		return partition.equal(w.unsorted.partition)
	}
	return w.open == nil || partition.equal(w.file.Partition)
}

// encode writes rows to the open file.
func (w *dataWriter) encode(part scanned, arrowBytes int64) error {
	columns, err := w.mapping.Encode(part.rows)
	if err != nil {
		return err
	}
	w.file.Rows += part.rows.NumRows()
	return w.open.Write(append(columns, part.hiddenColumns()...), part.rows.NumRows(), arrowBytes)
}

// startFile adds the bucket and the Bloom filters to name. groupRows may be 0.
func (w *dataWriter) startFile(ctx context.Context, name fileName, partition Partition, groupRows int64) (err error) {
	layout := lakefile.Layout{
		Fields: w.mapping.Stored(), SchemaID: w.def.newest().ID, Ascending: timeField.Name,
		GroupRows: groupRows, SortedBy: w.arrangement.order.fieldIDs, BloomFilters: w.arrangement.bloom.fieldIDs,
	}
	switch {
	case w.def.keyed():
	case w.arrangement.sorts():
		layout.Fields = append(layout.Fields, timeField, offsetField)
		layout.Ascending = offsetField.Name // among rows with the same key
	default:
		layout.Fields = append(layout.Fields, timeField)
	}
	name.bucket = w.bucket
	name.bloomID = w.arrangement.bloom.id
	w.file = File{Name: name.format(w.table.version + 1), Partition: partition}
	w.open, err = lakefile.Create(ctx, w.table.storage.Store, w.table.storage.key(w.file.Name), layout)
	return err
}

func (w *dataWriter) endRun(ctx context.Context) error {
	if w.unsorted != nil {
		if err := w.writeSorted(ctx); err != nil {
			return err
		}
	}
	return w.endFile()
}

func (w *dataWriter) endFile() error {
	if w.open == nil {
		return nil
	}
	summary, err := w.open.Finish()
	w.file.setSummary(summary)
	w.open = nil
	w.files = append(w.files, w.file)
	return err
}

// finish returns the files, which are durable.
func (w *dataWriter) finish(ctx context.Context) ([]File, error) {
	if err := w.flush(ctx); err != nil {
		return nil, err
	}
	if err := w.endRun(ctx); err != nil {
		return nil, err
	}
	return slices.Clip(w.files), nil
}

// abort discards the file that is being written, if any.
func (w *dataWriter) abort() {
	if w.unsorted != nil {
		w.unsorted.sorter.close()
	}
	if w.open != nil {
		w.open.Abort()
	}
}

func int64Array(values []int64) arrow.Array {
	buffers := []*memory.Buffer{nil, memory.NewBufferBytes(arrow.GetBytes(values))}
	return array.MakeFromData(array.NewData(arrow.PrimitiveTypes.Int64, len(values), buffers, nil, 0, 0))
}

// sizeOf returns the bytes that rows keep in memory.
func sizeOf(rows arrow.RecordBatch) (bytes int64) {
	for _, column := range rows.Columns() {
		bytes += int64(column.Data().SizeInBytes())
	}
	return bytes
}
