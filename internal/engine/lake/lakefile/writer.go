// Package lakefile writes and reads the Parquet files of an Iceberg table on an object store. It knows stored columns
// and their field ids; package laketypes relates them to a table's columns.
package lakefile

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"math/bits"
	"slices"
	"strconv"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/parquet"
	"github.com/apache/arrow-go/v18/parquet/compress"
	"github.com/apache/arrow-go/v18/parquet/pqarrow"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketypes"
	"github.com/tidemark-io/tidemark/objstore"
)

// The keys of a file's footer.
const (
	formatKey   = "tidemark.format"
	schemaIDKey = "tidemark.schema-id"
	sortedByKey = "tidemark.sorted-by"
)

const formatVersion = 1

// The limits of a row group, which writers and readers hold in memory, compressed.
const (
	rowGroupRows  = 256 << 10
	rowGroupBytes = 32 << 20 // in Arrow's format
)

const bloomSizes = 10

// Layout describes the files of a [Writer].
type Layout struct {
	// Fields are stored columns with field ids.
	Fields []arrow.Field
	// SchemaID is kept for [Reader.SchemaID].
	SchemaID int16
	// Ascending names an int64 column whose values are mostly in order.
	Ascending string
	// SortedBy has the field ids of the columns that the rows are sorted by, if any.
	SortedBy []int32
	// GroupRows, unless it is 0, lowers the number of rows after which a row group ends.
	GroupRows int64
	// BloomFilters has the field ids of the columns that get them. The writer holds up to 5 bytes a row for each.
	BloomFilters []int32
}

func (l Layout) groupRows() int64 { return min(cmp.Or(l.GroupRows, rowGroupRows), rowGroupRows) }

func (l Layout) footer() arrow.Metadata {
	values := map[string]string{formatKey: strconv.Itoa(formatVersion), schemaIDKey: strconv.Itoa(int(l.SchemaID))}
	if len(l.SortedBy) > 0 {
		values[sortedByKey] = strconv.Itoa(int(l.SortedBy[0]))
	}
	return arrow.MetadataFrom(values)
}

// Writer writes one file. End it with [Writer.Finish] or [Writer.Abort].
type Writer struct {
	key    string
	upload objstore.Upload
	sink   *sink
	out    *bufio.Writer
	file   *pqarrow.FileWriter
	schema *arrow.Schema
	bounds boundsCheck

	group                 int // the index of the open row group
	maxGroupRows          int64
	groupRows, groupBytes int64
}

// sink counts bytes.
type sink struct {
	to   io.Writer
	size int64
}

func (s *sink) Write(p []byte) (int, error) {
	n, err := s.to.Write(p)
	s.size += int64(n)
	return n, err
}

// Create starts a file under a free key. ctx spans the whole upload.
func Create(ctx context.Context, store objstore.Store, key string, layout Layout) (*Writer, error) {
	upload, err := store.Create(ctx, key)
	if err != nil {
		return nil, err
	}
	footer := layout.footer()
	w := &Writer{key: key, upload: upload, sink: &sink{to: upload}, schema: arrow.NewSchema(layout.Fields, &footer), bounds: newBoundsCheck()}
	w.maxGroupRows = layout.groupRows()
	w.out = bufio.NewWriterSize(w.sink, 64<<10)
	w.file, err = pqarrow.NewFileWriter(w.schema, w.out, properties(layout), pqarrow.DefaultWriterProps())
	if err != nil {
		w.Abort()
		return nil, fmt.Errorf("%s: %w", key, err)
	}
	return w, nil
}

// properties keeps the columns of a table to the plain and dictionary encodings, which every engine reads.
func properties(layout Layout) *parquet.WriterProperties {
	options := []parquet.WriterProperty{
		parquet.WithCompression(compress.Codecs.Zstd),
		parquet.WithStoreDecimalAsInteger(true), // as Iceberg specifies
		parquet.WithRootRepetition(parquet.Repetitions.Required),
		parquet.WithDictionaryPageSizeLimit(256 << 10),
		parquet.WithDictionaryFor(layout.Ascending, false),
		parquet.WithEncodingFor(layout.Ascending, parquet.Encodings.DeltaBinaryPacked),
		// Each row group gets the smallest of these sizes, each half the one before, that keeps false positives below 1%.
		parquet.WithAdaptiveBloomFilterEnabled(true),
		parquet.WithMaxBloomFilterBytes(1 << bits.Len64(uint64(layout.groupRows())*5/4)),
		parquet.WithBloomFilterCandidates(bloomSizes),
	}
	for _, f := range layout.Fields {
		if slices.Contains(layout.BloomFilters, laketypes.FieldID(f)) {
			options = append(options, parquet.WithBloomFilterEnabledFor(f.Name, true))
		}
	}
	return parquet.NewWriterProperties(options...)
}

// Write appends rows. arrowBytes is about their size in memory.
func (w *Writer) Write(columns []arrow.Array, rows, arrowBytes int64) error {
	if w.groupRows >= w.maxGroupRows || w.groupBytes >= rowGroupBytes {
		if err := w.file.NewBufferedRowGroupChecked(); err != nil {
			return fmt.Errorf("%s: %w", w.key, err)
		}
		w.group++
		w.groupRows = 0
		w.groupBytes = 0
	}
	w.groupRows += rows
	w.groupBytes += arrowBytes
	for i, column := range columns {
		w.bounds.add(w.group, w.schema.Field(i), column)
	}
	if err := w.file.WriteBuffered(array.NewRecordBatch(w.schema, columns, rows)); err != nil {
		return fmt.Errorf("%s: %w", w.key, err)
	}
	return nil
}

// Size returns about the number of bytes that the file has so far.
func (w *Writer) Size() int64 { return w.sink.size + w.file.RowGroupTotalBytesWritten() }

// Finish makes the file durable and describes it.
func (w *Writer) Finish() (Summary, error) {
	defer w.Abort()
	if err := w.close(); err != nil {
		return Summary{}, fmt.Errorf("%s: %w", w.key, err)
	}
	if err := w.out.Flush(); err != nil {
		return Summary{}, fmt.Errorf("%s: %w", w.key, err)
	}
	footer, err := w.file.FileMetadata()
	if err != nil {
		return Summary{}, fmt.Errorf("%s: %w", w.key, err)
	}
	summary := w.bounds.summarize(footer)
	summary.Bytes = w.sink.size
	return summary, w.upload.Finish()
}

// close writes the last row group and the footer to w.out.
func (w *Writer) close() error {
	if len(w.bounds.misleading) == 0 {
		return w.file.Close()
	}
	if err := w.out.Flush(); err != nil {
		return err
	}
	var tail bytes.Buffer
	w.out.Reset(&tail)
	if err := w.file.Close(); err != nil {
		return err
	}
	if err := w.out.Flush(); err != nil {
		return err
	}
	w.out.Reset(w.sink)
	if err := w.bounds.removeBounds(&tail); err != nil {
		return err
	}
	_, err := tail.WriteTo(w.out)
	return err
}

// Abort discards an unfinished file.
func (w *Writer) Abort() { _ = w.upload.Abort() }
