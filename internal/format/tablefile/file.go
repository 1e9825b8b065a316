package tablefile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Formats are the values of Options.Format.
var Formats = []string{"csv", "tsv", "jsonl", "parquet", "arrow", "xlsx"}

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
	NoQuotes      bool // quotation marks are ordinary characters
	Quotes        bool // in TSV too, a quoted field can hold anything, even what looks like further rows
	Escapes       Escapes
	Sheet         string // of a workbook: a name, or a number from 1
	HeaderLine    int64  // from 1
	NoHeader      bool   // fields are the Declared columns in order
	KeepBlankRows bool
	Nulls         []string // texts that are null in every column
	Style         arrowtext.Style

	// Declared are the columns whose types are known: those of the table, or the user's overrides.
	Declared []arrow.Field
	// Infer asks for the types of the other columns, for Schema.
	Infer bool
	// Grow asks for the types of other columns and struct fields, for Columns. It does not wait for the end of a pipe.
	Grow bool
	// IgnoreExtra drops columns and struct fields that the target lacks instead of refusing them.
	IgnoreExtra bool
	// NoFolderColumns ignores folders that are named like region=north.
	NoFolderColumns bool
	// Key is the table's primary key. With one, the target may have the column _change, and deletes need no other values.
	Key []string
	// Patch makes a key that a JSON object lacks omitted instead of null.
	Patch bool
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
	// rowNumbers returns the column of integers that pandas or R has written for an index without a name, or "".
	rowNumbers() string
	read(target *arrow.Schema, emit func(arrow.RecordBatch) error) error
}

// Open examines r, which is called name in messages. The caller keeps r open until Close. ctx covers Read as well.
func Open(ctx context.Context, name string, r io.Reader, opts Options) (*File, error) {
	in := &input{ctx: ctx, name: name}
	return open(in, in.attach(r), opts)
}

// OpenPath is Open for a file that List returned, with the columns that its folders name. A regular file stays open only while it
// is examined or read.
func OpenPath(ctx context.Context, path Path, opts Options) (*File, error) {
	r, err := os.Open(path.Name)
	if err != nil {
		return nil, err
	}
	in := &input{ctx: ctx, name: path.Name}
	if !opts.NoFolderColumns {
		in.added = folderColumns(path, opts.Style)
	}
	return open(in, in.own(r), opts)
}

func open(in *input, err error, opts Options) (*File, error) {
	name, note := in.name, opts.Note
	opts.Note = func(text string) {
		if in.isChecking {
			in.checked.notes = append(in.checked.notes, text)
		} else if note != nil {
			note(name + ": " + text)
		}
	}
	f := &File{in: in, opts: opts}
	if err == nil {
		err = f.examine()
	}
	if err := cmp.Or(err, in.file.release()); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", name, err), f.Close())
	}
	in.added = withoutStored(in.added, names(f.reader.fields()))
	return f, nil
}

func (f *File) examine() error {
	format, err := detectFormat(f.in, f.opts)
	if err != nil {
		return err
	}
	if f.opts.Sheet != "" && format != "xlsx" {
		f.opts.Note("--sheet does not apply to " + format)
	}
	switch {
	case f.opts.Patch && format != "jsonl" && f.in.stored.Size() > 0:
		err = fmt.Errorf("--patch needs JSON; in %s, every row has the same columns", format)
	case format == "parquet" || format == "arrow":
		f.reader, err = openTyped(f.in, format, f.opts)
	case format == "xlsx":
		f.reader, err = openWorkbook(f.in, f.opts)
	default:
		f.reader, err = openText(f.in, format, f.opts)
	}
	return err
}

// fields returns the stored columns and then the added ones.
func (f *File) fields() []arrow.Field {
	fields := f.reader.fields()
	for _, c := range f.in.added {
		fields = append(fields, c.Field)
	}
	return fields
}

// check returns the error of Read that does not depend on the rows.
func (f *File) check(target *arrow.Schema) error {
	if _, err := bind(f.reader, target, f.in.bindOptions(f.opts)); err != nil {
		return err
	}
	known := names(target.Fields())
	for _, c := range f.in.added {
		var err error
		if at := locate(c.Name, known); at >= 0 {
			_, err = c.build(target.Field(at), f.opts.Style, 0, 1)
		} else if !c.optional && !f.opts.IgnoreExtra {
			err = extraColumn(c.Name, known)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// noteIgnored tells of columns that are left out although nobody asked for it, or whose loss changes the meaning of the rows.
func (f *File) noteIgnored(target *arrow.Schema) {
	columns := names(f.reader.fields())
	for i, at := range match(columns, names(target.Fields())) {
		switch {
		case at >= 0:
		case !f.opts.IgnoreExtra:
			f.opts.Note(fmt.Sprintf("the table has no column %q, so the index of row numbers is left out", columns[i]))
		case columns[i] == protocol.ChangeColumn:
			f.opts.Note(fmt.Sprintf("column %q is left out, so rows of every change type are treated alike", columns[i]))
		}
	}
}

// Missing returns the target's columns that the file lacks so far, or the error that Read would return for its column names.
func (f *File) Missing(target *arrow.Schema) ([]string, error) {
	if err := f.check(target); err != nil {
		return nil, fmt.Errorf("%s: %w", f.in.name, err)
	}
	positions := match(names(f.fields()), names(target.Fields()))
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
	for _, i := range slices.Sorted(slices.Values(match(names(f.fields()), names(rows.Schema().Fields())))) {
		if i >= 0 {
			fields, columns = append(fields, rows.Schema().Field(i)), append(columns, rows.Column(i))
		}
	}
	return array.NewRecordBatch(arrow.NewSchema(fields, nil), columns, rows.NumRows())
}

// Read converts the file to the target schema, matching columns by name, and calls emit with batches that are valid until it
// returns. Columns that the file lacks are null. At a bad row, exactly the rows before it have been emitted. Call it once,
// and again only while the file is Resumable.
func (f *File) Read(target *arrow.Schema, emit func(arrow.RecordBatch) error) error {
	if kept := f.in.checked; kept != nil && !f.in.isChecking {
		f.in.checked = nil
		if kept.target.Equal(target) {
			return f.replay(kept, emit)
		}
	}
	if err := f.check(target); err != nil {
		return fmt.Errorf("%s: %w", f.in.name, err)
	}
	defer func() { _ = f.in.file.release() }() // it was only read
	if !f.Resumable() {
		f.noteIgnored(target)
	}
	f.in.changes = newChangeRules(target, f.opts.Key)
	var emitErr error
	err := f.readWithAdded(target, func(rows arrow.RecordBatch) error {
		if emitErr == nil && rows.NumRows() > 0 {
			emitErr = emit(rows)
		}
		return emitErr
	})
	if emitErr != nil || err == nil {
		f.in.held = nil
		return emitErr
	}
	return fmt.Errorf("%s: %w", f.in.name, err)
}

// Omitted tells, while Read emits a batch, which of its values were neither given nor needed: for some columns, a flag for each
// row up to the last such value. In a column that takes no null, they are placeholders.
func (f *File) Omitted() map[string][]bool { return f.in.changes.omitted }

// Rows returns the number of rows, or 0 if that is not known before reading.
func (f *File) Rows() int64 { return f.in.rows }

// Close removes temporary files.
func (f *File) Close() error { return f.in.close() }

// Schema returns the schema of a table for files that were opened with the same Options and Infer: all their columns, with the
// Declared ones in place of those inferred.
func Schema(files ...*File) (*arrow.Schema, error) {
	var all []arrow.Field
	var inferred bool
	var added []string
	for i, f := range files {
		_, text := f.reader.(*textFile)
		inferred = inferred || text
		fields := f.fields()
		if len(f.opts.Key) > 0 {
			fields = slices.DeleteFunc(fields, func(f arrow.Field) bool { return fold(f.Name) == protocol.ChangeColumn })
		}
		for _, c := range f.in.added {
			added = append(added, c.Name)
		}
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
		if inferred || slices.Contains(added, all[i].Name) {
			all[i].Type = arrowtext.Concrete(all[i].Type)
		}
	}
	declared := files[0].opts.Declared
	positions := match(names(declared), names(all))
	complete := len(slices.DeleteFunc(slices.Clone(positions), func(at int) bool { return at < 0 })) == len(all)
	switch {
	case len(all)+len(declared) == 0:
		return nil, fmt.Errorf("%s has no columns to make a table from", files[0].in.name)
	case complete || (files[0].opts.IgnoreExtra && len(declared) > 0):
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
