package tablefile

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowtext"
)

// Formats are the values of Options.Format.
var Formats = []string{"csv", "tsv", "jsonl", "parquet", "arrow"}

// Limits on input.
const (
	MaxRowBytes = 32 << 20
	MaxColumns  = 10_000
)

// batchBytes is the size that delivered batches aim for.
const batchBytes = 1 << 20

// Options say how to read a file. Whatever is zero is detected.
type Options struct {
	Format        string
	Encoding      string // a WHATWG label, such as windows-1252
	Delimiter     byte
	NoQuotes      bool  // quotation marks are ordinary characters
	HeaderLine    int64 // from 1
	NoHeader      bool  // fields are the Declared columns in order
	KeepBlankRows bool
	Nulls         []string // texts that are null in every column
	Style         arrowtext.Style

	// Declared are the columns whose types are known: those of the table, or the user's overrides.
	Declared []arrow.Field
	// Infer asks for the types of the other columns, for Schema.
	Infer bool
	// IgnoreExtra drops columns that the target lacks instead of refusing them.
	IgnoreExtra bool
	// Note, if set, receives decisions that the user should know of.
	Note func(string)
}

// File is an input whose format and columns are known.
type File struct {
	in     *input
	opts   Options
	reader formatReader
}

type formatReader interface {
	fields() []arrow.Field
	read(target *arrow.Schema, emit func(arrow.RecordBatch) error) error
}

// Open examines r, which is called name in messages. The caller keeps r open until Close. ctx covers Read as well.
func Open(ctx context.Context, name string, r io.Reader, opts Options) (*File, error) {
	note := opts.Note
	opts.Note = func(text string) {
		if note != nil {
			note(name + ": " + text)
		}
	}
	f := &File{in: &input{ctx: ctx, name: name}, opts: opts}
	if err := f.examine(r); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", name, err), f.Close())
	}
	return f, nil
}

func (f *File) examine(r io.Reader) error {
	if err := f.in.attach(r); err != nil {
		return err
	}
	format, err := detectFormat(f.in, f.opts)
	if err != nil {
		return err
	}
	if format == "parquet" || format == "arrow" {
		f.reader, err = openTyped(f.in, format, f.opts)
	} else {
		f.reader, err = openText(f.in, format, f.opts)
	}
	return err
}

// Missing returns the target's columns that the file lacks so far, or the error that Read would return for its column names.
func (f *File) Missing(target *arrow.Schema) ([]string, error) {
	positions, err := bind(names(f.reader.fields()), target, f.opts.IgnoreExtra)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", f.in.name, err)
	}
	var missing []string
	for i, field := range target.Fields() {
		if len(positions) > 0 && !slices.Contains(positions, i) {
			missing = append(missing, field.Name)
		}
	}
	return missing, nil
}

// Present returns a batch from Read without the columns that the file lacks. JSON from a pipe can gain columns as it is read.
func (f *File) Present(rows arrow.RecordBatch) arrow.RecordBatch {
	var fields []arrow.Field
	var columns []arrow.Array
	for _, i := range slices.Sorted(slices.Values(match(names(f.reader.fields()), names(rows.Schema().Fields())))) {
		if i >= 0 {
			fields, columns = append(fields, rows.Schema().Field(i)), append(columns, rows.Column(i))
		}
	}
	return array.NewRecordBatch(arrow.NewSchema(fields, nil), columns, rows.NumRows())
}

// Read converts the file to the target schema, matching columns by name, and calls emit with batches that are valid until it
// returns. Columns that the file lacks are null. At a bad row, exactly the rows before it have been emitted. Call it once.
func (f *File) Read(target *arrow.Schema, emit func(arrow.RecordBatch) error) error {
	var emitErr error
	err := f.reader.read(target, func(rows arrow.RecordBatch) error {
		if emitErr == nil && rows.NumRows() > 0 {
			emitErr = emit(rows)
		}
		return emitErr
	})
	if emitErr != nil || err == nil {
		return emitErr
	}
	return fmt.Errorf("%s: %w", f.in.name, err)
}

// Rows returns the number of rows, or 0 if that is not known before reading.
func (f *File) Rows() int64 { return f.in.rows }

// Close removes temporary files.
func (f *File) Close() error { return f.in.close() }

// Schema returns the schema of a table for files that were opened with the same Options and Infer: all their columns, with the
// Declared ones in place of those inferred.
func Schema(files ...*File) (*arrow.Schema, error) {
	var all []arrow.Field
	var inferred bool
	for i, f := range files {
		_, text := f.reader.(*textFile)
		inferred = inferred || text
		fields := f.reader.fields()
		for j, at := range match(names(fields), names(all)) {
			if at >= 0 {
				fields[j].Name = all[at].Name
			}
		}
		if i == 0 {
			all = fields
		} else if !slices.EqualFunc(all, fields, arrow.Field.Equal) {
			all = arrowtext.UnifyFields(all, fields)
		}
	}
	for i := range all {
		if inferred {
			all[i].Type = arrowtext.Concrete(all[i].Type)
		}
	}
	declared := files[0].opts.Declared
	positions := match(names(declared), names(all))
	complete := len(slices.DeleteFunc(slices.Clone(positions), func(at int) bool { return at < 0 })) == len(all)
	switch {
	case len(all)+len(declared) == 0:
		return nil, fmt.Errorf("%s has no columns to make a table from", files[0].in.name)
	case complete || files[0].opts.IgnoreExtra && len(declared) > 0:
		return arrow.NewSchema(declared, nil), nil
	}
	for i, at := range positions {
		if at < 0 {
			return nil, fmt.Errorf("--schema names column %q, which the input lacks%s", declared[i].Name, suggest(declared[i].Name, names(all)))
		}
		all[at] = declared[i]
	}
	return arrow.NewSchema(all, nil), nil
}
