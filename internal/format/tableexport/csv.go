package tableexport

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
)

// needQuotes includes every usual delimiter, so that a reader that expects another one cannot split a value.
const needQuotes = ",;\t|\"\r\n"

// csvFormat keeps null and text apart as PostgreSQL does: text that equals the null text is quoted.
type csvFormat struct {
	o         Options
	delimiter byte
	numeric   []bool
	typed     int // a column in which "" reads as null, or -1
	scratch   []byte
}

func newCSV(w io.Writer, schema *arrow.Schema, delimiter byte, opts Options) (Writer, error) {
	if strings.ContainsAny(opts.Null, needQuotes) {
		return nil, fmt.Errorf("the text for null, %q, contains a delimiter, quotation mark or line end", opts.Null)
	}
	f := &csvFormat{o: opts, delimiter: delimiter}
	f.typed = slices.IndexFunc(schema.Fields(), func(f arrow.Field) bool { return !arrowtext.IsText(f.Type) })
	var header []byte
	for i, field := range schema.Fields() {
		if i > 0 {
			header = append(header, delimiter)
		}
		header, f.numeric = f.appendText(header, []byte(field.Name)), append(f.numeric, arrowtext.IsNumber(field.Type))
	}
	_, err := w.Write(append(header, '\n'))
	return &lineWriter{w: w, appendRow: f.appendRow}, err
}

func (f *csvFormat) appendRow(dst []byte, batch arrow.RecordBatch, row int) []byte {
	start := len(dst)
	for i, column := range batch.Columns() {
		if i > 0 {
			dst = append(dst, f.delimiter)
		}
		f.scratch = arrowtext.AppendText(f.scratch[:0], column, row)
		switch {
		case len(f.scratch) == 0 && arrowtext.IsNull(column, row):
			dst = append(dst, f.o.Null...)
		case f.numeric[i] && string(f.scratch) != f.o.Null:
			dst = append(dst, f.scratch...)
		default:
			dst = f.appendText(dst, f.scratch)
		}
	}
	if len(dst)-start == len(f.numeric)-1 && f.typed >= 0 { // readers skip a row of nulls as blank
		return slices.Insert(dst, start+f.typed, '"', '"')
	}
	return dst
}

func (f *csvFormat) appendText(dst, text []byte) []byte {
	trimmed := bytes.TrimSpace(text)
	if f.o.EscapeFormulas && bytes.IndexAny(trimmed, "=+-@＝＋－＠") == 0 {
		text = append([]byte{'\''}, text...)
	} else if len(text) > 0 && len(trimmed) == len(text) && string(text) != f.o.Null && !bytes.ContainsAny(text, needQuotes) {
		return append(dst, text...)
	}
	dst = append(dst, '"')
	for _, c := range text {
		dst = append(dst, c)
		if c == '"' {
			dst = append(dst, c)
		}
	}
	return append(dst, '"')
}
