// Package tableexport writes Arrow record batches as an aligned table, CSV, TSV, JSON lines, Parquet or an Arrow stream, in
// memory that does not depend on the number of rows.
package tableexport

import (
	"fmt"
	"io"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/ipc"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
)

// Formats are the names that New accepts.
var Formats = []string{"table", "csv", "tsv", "jsonl", "parquet", "arrow"}

// Options adjust the text formats.
type Options struct {
	// Null is the CSV and TSV text of a null.
	Null string
	// EscapeFormulas puts an apostrophe before CSV and TSV text that a spreadsheet would evaluate.
	EscapeFormulas bool
	// Live makes the aligned table print each batch at once instead of collecting rows to choose its column widths.
	Live bool
	// MaxWidth shortens the cells of the aligned table to so many terminal columns, if positive.
	MaxWidth int
}

// Writer writes batches of one schema. Close completes the output and leaves the destination open.
type Writer interface {
	Write(arrow.RecordBatch) error
	Close() error
}

// New returns a writer for one of Formats.
func New(w io.Writer, format string, schema *arrow.Schema, opts Options) (Writer, error) {
	switch format {
	case "table":
		return newGrid(w, schema, opts), nil
	case "csv":
		return newCSV(w, schema, ',', opts)
	case "tsv":
		return newCSV(w, schema, '\t', opts)
	case "jsonl":
		for _, f := range schema.Fields() {
			if len(schema.FieldIndices(f.Name)) > 1 { // readers of JSON would keep one of the values
				return nil, fmt.Errorf("several columns are named %q, which a JSON object cannot hold; rename one with AS", f.Name)
			}
		}
		return &lineWriter{w: w, appendRow: arrowtext.AppendJSONRow}, nil
	case "parquet":
		return newParquet(w, schema)
	case "arrow":
		return ipc.NewWriter(w, ipc.WithSchema(schema)), nil
	}
	return nil, fmt.Errorf("unknown format %q; the formats are %s", format, strings.Join(Formats, ", "))
}

// lineWriter writes a line for each row, and holds nothing back between batches.
type lineWriter struct {
	w         io.Writer
	appendRow func([]byte, arrow.RecordBatch, int) []byte
	buffer    []byte
}

func (l *lineWriter) Write(batch arrow.RecordBatch) error {
	rows := int(batch.NumRows())
	for i := range rows {
		l.buffer = append(l.appendRow(l.buffer, batch, i), '\n')
		if len(l.buffer) >= 64<<10 || i == rows-1 {
			if _, err := l.w.Write(l.buffer); err != nil {
				return err
			}
			l.buffer = l.buffer[:0]
		}
	}
	return nil
}

func (l *lineWriter) Close() error { return nil }
