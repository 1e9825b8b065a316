package tablefile

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/arrio"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
)

// maxAllocation bounds what a length in a Parquet or Arrow file can make the reader allocate at once.
const maxAllocation = 2 << 30

type boundedAllocator struct{ memory.GoAllocator }

func (a *boundedAllocator) Allocate(size int) []byte {
	return a.GoAllocator.Allocate(checkedSize(size))
}

func (a *boundedAllocator) Reallocate(size int, b []byte) []byte {
	return a.GoAllocator.Reallocate(checkedSize(size), b)
}

// checkedSize panics because an allocator has no other way to fail; typedFile.guard recovers.
func checkedSize(size int) int {
	if int64(size) > maxAllocation {
		panic(fmt.Sprintf("it asks for a buffer of %d bytes, and the limit is %d GiB", size, maxAllocation>>30))
	}
	return size
}

// typedFile is a Parquet or Arrow file.
type typedFile struct {
	in     *input
	opts   Options
	format string
	schema *arrow.Schema
	// start begins to read. It gets the target of each column, or nil for one that is left out.
	start func(targets []*arrow.Field) (arrio.Reader, error)
}

func openTyped(in *input, format string, opts Options) (*typedFile, error) {
	if len(opts.Nulls) > 0 || opts.Delimiter != 0 || opts.Encoding != "" || opts.Style.Decimal != 0 || opts.Style.DateOrder != 0 ||
		opts.Style.FirstYear != 0 || opts.NoHeader || opts.HeaderLine > 0 || opts.NoQuotes || opts.Quotes || opts.Escapes != 0 {
		opts.Note("the flags for text files do not apply to " + format)
	}
	f := &typedFile{in: in, opts: opts, format: format}
	if err := f.guard(f.open); err != nil {
		return nil, err
	}
	noteRenamed(names(f.schema.Fields()), names(f.fields()), opts.Note)
	return f, nil
}

// guard turns the errors and panics of the decoders into one kind of message.
func (f *typedFile) guard(decode func() error) (err error) {
	defer func() {
		if err != nil {
			err = cmp.Or(f.in.ctx.Err(), fmt.Errorf("corrupt, truncated or unsupported %s data, which the library arrow-go cannot read: %w", f.format, err))
		}
	}()
	defer recoverAs(&err)
	return decode()
}

// recoverAs, when deferred, turns the panic of a decoder into an error.
func recoverAs(err *error) {
	if p := recover(); p != nil {
		*err = fmt.Errorf("%v", p)
	}
}

func (f *typedFile) use(schema *arrow.Schema, batches arrio.Reader) {
	f.schema, f.start = schema, func([]*arrow.Field) (arrio.Reader, error) { return batches, nil }
}

func (f *typedFile) open() error {
	head, err := f.in.head()
	if err != nil {
		return err
	}
	content, err := f.in.content(true)
	if err != nil {
		return err
	}
	options := []ipc.Option{ipc.WithAllocator(&boundedAllocator{}), ipc.WithBodySizeLimit(maxAllocation)}
	if f.format == "arrow" && !bytes.HasPrefix(head, []byte(arrowFileMagic)) {
		r, err := ipc.NewReader(content, options...)
		if err == nil {
			f.use(r.Schema(), wholeStream{r, content})
		}
		return err
	}
	if f.in.compressed || f.in.pipe != nil { // the footer comes last
		if err := f.in.spool(content); err != nil {
			return err
		}
	}
	if f.format == "parquet" {
		return f.openParquet()
	}
	r, err := ipc.NewFileReader(f.in.stored, options...)
	if err == nil {
		f.use(r.Schema(), r)
	}
	return err
}

// wholeStream refuses bytes after the end of an Arrow stream, which would be rows lost without a word.
type wholeStream struct {
	stream *ipc.Reader
	rest   io.ByteReader
}

func (s wholeStream) Read() (arrow.RecordBatch, error) {
	if s.stream.Next() {
		return s.stream.RecordBatch(), nil
	}
	if err := s.stream.Err(); err != nil {
		return nil, errors.New(err.Error()) // it may wrap io.EOF
	}
	_, err := s.rest.ReadByte()
	return nil, cmp.Or(err, errors.New("more data follows the end of the stream; pass each stream as a file of its own"))
}

func (f *typedFile) fields() []arrow.Field {
	fields := f.schema.Fields()
	for i, name := range distinct(names(fields)) {
		fields[i].Name = name
		fields[i].Type = arrowtext.MapType(fields[i].Type, func(t arrow.DataType) arrow.DataType { return t })
		// An encoded column can be "not null" and still refer to null values.
		id := f.schema.Field(i).Type.ID()
		fields[i].Nullable = fields[i].Nullable || id == arrow.DICTIONARY || id == arrow.RUN_END_ENCODED || id == arrow.NULL
	}
	return fields
}

func (f *typedFile) rowNumbers() string {
	for _, field := range f.schema.Fields() {
		if strings.HasPrefix(field.Name, "__index_level_") && arrow.IsInteger(field.Type.ID()) {
			return field.Name
		}
	}
	return ""
}

func (f *typedFile) read(target *arrow.Schema, emit func(arrow.RecordBatch) error) error {
	positions, err := bind(f, target, f.opts)
	if err != nil {
		return err
	}
	targets := make([]*arrow.Field, len(positions))
	for i, at := range positions {
		if at >= 0 {
			targets[i] = new(target.Field(at))
		}
	}
	var batches arrio.Reader
	err = f.guard(func() (err error) {
		batches, err = f.start(targets)
		return err
	})
	if err != nil {
		return err
	}
	for done := int64(0); f.in.ctx.Err() == nil; {
		var batch arrow.RecordBatch
		err := f.guard(func() (err error) {
			if batch, err = batches.Read(); err == nil {
				return validate(batch)
			}
			return err
		})
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return fmt.Errorf("after row %d: %w", done, err)
		}
		const step = 64 << 10 // decoding dictionaries and runs can multiply the size of a batch
		for from := int64(0); from < batch.NumRows(); from += step {
			converted, badRow := f.convertBatch(batch.NewSlice(from, min(from+step, batch.NumRows())), positions, target)
			if err := emit(converted); err != nil {
				return err
			}
			done += converted.NumRows()
			if badRow != nil {
				return fmt.Errorf("row %d, %w", done+1, badRow)
			}
		}
	}
	return f.in.ctx.Err()
}

func validate(batch arrow.RecordBatch) error {
	for i, column := range batch.Columns() {
		if err := array.ValidateFull(array.MakeFromData(withNullBuffers(column.Data()))); err != nil {
			return fmt.Errorf("column %q: %w", batch.ColumnName(i), err)
		}
	}
	return nil
}

// withNullBuffers gives null arrays and empty dense unions the empty buffer that the validator expects and the IPC reader leaves out.
func withNullBuffers(d arrow.ArrayData) arrow.ArrayData {
	if d.DataType().ID() == arrow.NULL {
		return array.NewNull(d.Len()).Data()
	}
	if len(d.Children()) == 0 {
		return d
	}
	children, buffers := slices.Clone(d.Children()), slices.Clone(d.Buffers())
	if d.DataType().ID() == arrow.DENSE_UNION && d.Len() == 0 {
		buffers[2] = memory.NewBufferBytes([]byte{})
	}
	for i := range children {
		children[i] = withNullBuffers(children[i])
	}
	return array.NewData(d.DataType(), d.Len(), buffers, children, d.NullN(), d.Offset())
}

// convertBatch returns the rows before the first that does not fit the target, and the reason.
func (f *typedFile) convertBatch(batch arrow.RecordBatch, positions []int, target *arrow.Schema) (_ arrow.RecordBatch, first error) {
	rows, changes := batch.NumRows(), f.in.changes
	source := func(i int) arrow.Array {
		if from := slices.Index(positions, i); from >= 0 {
			return batch.Column(from)
		}
		return array.NewNull(int(batch.NumRows()))
	}
	columns := make([]arrow.Array, target.NumFields())
	var types *array.String
	if slices.Contains(positions, changes.column) && changes.column >= 0 {
		types, first = convertTypes(source(changes.column))
		columns[changes.column], rows = types, int64(types.Len())
	}
	clear(changes.omitted)
	for i, field := range target.Fields() {
		if columns[i] != nil {
			continue
		}
		conversion := arrowtext.Conversion{Epoch: f.opts.Style.Epoch, IgnoreExtra: f.opts.IgnoreExtra}
		if types != nil && !changes.key[i] {
			conversion.Omitted = func(row int) bool {
				if row >= types.Len() || !needsOnlyKey(types.Value(row)) {
					return false
				}
				changes.omit(i, row)
				return true
			}
		}
		var err error
		if columns[i], err = conversion.Convert(source(i), field); err != nil && int64(columns[i].Len()) < rows {
			rows, first = int64(columns[i].Len()), fmt.Errorf("column %q: %w", field.Name, err)
		}
	}
	for i, column := range columns {
		columns[i] = array.NewSlice(column, 0, rows)
	}
	return array.NewRecordBatch(target, columns, rows), first
}
