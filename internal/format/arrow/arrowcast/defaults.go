package arrowcast

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/format/tableschema"
)

// With [tableschema.DefaultKey], these keys of a field's metadata hold a [Default].
const (
	// hasDefaultKey is "true" for every kind. Clients of release 0.11.0 know only this key, and refuse to leave such a column out.
	hasDefaultKey = "tidemark.has_default"
	defaultNowKey = "tidemark.default_now"
)

// MaxDefaultBytes bounds the JSON of a default, which every older row repeats when it is read.
const MaxDefaultBytes = 4096

// Default is what a column, or a field of a struct, has in a row that lacks it. The zero Default is null.
type Default struct {
	// JSON is a constant in the form of [arrowtext.AppendJSON], or empty. If a field is added with one, the older rows have that value
	// for good, whatever its default becomes later.
	JSON string
	// IsNow means that an INSERT stores its time, and that other writes must give a value. JSON is then only for the older rows.
	IsNow bool
	// IsUnsupported means that SQL has declared a default which tables cannot compute, such as a sequence. Writes must give a value.
	IsUnsupported bool
}

// NeedsValue reports whether a write other than an INSERT must not leave the column out.
func (d Default) NeedsValue() bool { return d.IsNow || d.IsUnsupported }

// WithDefault returns a field with exactly the given default.
func WithDefault(f arrow.Field, d Default) arrow.Field {
	metadata := f.Metadata.ToMap()
	delete(metadata, tableschema.DefaultKey)
	delete(metadata, defaultNowKey)
	metadata[hasDefaultKey] = strconv.FormatBool(d != Default{})
	if d.JSON != "" {
		metadata[tableschema.DefaultKey] = d.JSON
	}
	if d.IsNow {
		metadata[defaultNowKey] = "true"
	}
	f.Metadata = arrow.MetadataFrom(metadata)
	return f
}

// DefaultOf returns a field's default.
func DefaultOf(f arrow.Field) (d Default) {
	hasDefault, _ := f.Metadata.GetValue(hasDefaultKey)
	isNow, _ := f.Metadata.GetValue(defaultNowKey)
	d.JSON, _ = f.Metadata.GetValue(tableschema.DefaultKey)
	d.IsNow = isNow == "true"
	d.IsUnsupported = hasDefault == "true" && d.JSON == "" && !d.IsNow
	return d
}

// SetsDefault reports whether a field says what its default is, even if that is null.
func SetsDefault(f arrow.Field) bool {
	return f.Metadata.FindKey(hasDefaultKey) >= 0 || DefaultOf(f) != Default{}
}

// HasDefaults reports whether any of some fields, or any field within them, has a constant or the time as its default.
func HasDefaults(fields ...arrow.Field) bool {
	return slices.ContainsFunc(fields, func(f arrow.Field) bool {
		d := DefaultOf(f)
		return d.JSON != "" || d.IsNow || HasDefaults(Children(f.Type)...)
	})
}

// ConstantFrom returns the default that has the first value of a column. It is zero for a null, and for a value that is too large or
// that JSON would not give back.
func ConstantFrom(column arrow.Array) Default {
	value := rowcodec.Values(column)(0)
	text := string(arrowtext.AppendJSON(nil, column, 0))
	again, err := parseDefault(text, column.DataType(), false)
	if err != nil || again == nil || !bytes.Equal(again, value) {
		return Default{}
	}
	return Default{JSON: text}
}

// ConstantOf returns the value that every write gives a field that it lacks, encoded as by [rowcodec.Values]. It is nil if there is
// none. The default of a struct may have fields that the struct has lost.
func ConstantOf(f arrow.Field) []byte {
	d := DefaultOf(f)
	if d.JSON == "" || d.IsNow {
		return nil
	}
	value, _ := parseDefault(d.JSON, f.Type, true) // a table's defaults were checked when it got them
	return value
}

// parseDefault returns the encoded value, which is nil for null and after an error.
func parseDefault(text string, t arrow.DataType, ignoreExtra bool) ([]byte, error) {
	if len(text) > MaxDefaultBytes {
		return nil, mismatch("it has more than %d bytes", MaxDefaultBytes)
	}
	value, err := arrowtext.ParseJSON(text)
	if err != nil {
		return nil, mismatch("%s is not JSON", arrowtext.Quote(text))
	}
	if infinite := infiniteTime(value.Text, t); infinite != nil {
		return infinite, nil
	}
	b := array.NewBuilder(memory.DefaultAllocator, t)
	if err := arrowtext.NewParser(b, true, arrowtext.Style{Decimal: '.', Lossless: true, IgnoreExtra: ignoreExtra})(value); err != nil {
		return nil, mismatch("%v", err)
	}
	return slices.Clone(rowcodec.Values(b.NewArray())(0)), nil
}

// infiniteTime returns nil unless a text names an infinite date or timestamp, which package arrowtext writes but does not read.
func infiniteTime(text string, t arrow.DataType) []byte {
	sign := int64(1)
	if strings.HasPrefix(text, "-") {
		sign = -1
	}
	switch timestamp, isTimestamp := t.(*arrow.TimestampType); {
	case strings.TrimPrefix(text, "-") != "infinity":
	case t.ID() == arrow.DATE32:
		return binary.LittleEndian.AppendUint32(nil, uint32(sign*math.MaxInt32))
	case isTimestamp && timestamp.Unit != arrow.Nanosecond:
		return binary.LittleEndian.AppendUint64(nil, uint64(sign*math.MaxInt64))
	}
	return nil
}

// Repeat returns a column that has a value n times. The value is encoded as by [rowcodec.Values], and nil for null.
func Repeat(t arrow.DataType, value []byte, n int) arrow.Array {
	row := rowcodec.AppendCell(nil, value)
	return rowcodec.Decode(schemaOfValue(t), slices.Repeat([][]byte{row}, n)).Column(0)
}

func schemaOfValue(t arrow.DataType) *arrow.Schema {
	return arrow.NewSchema([]arrow.Field{{Name: "default", Type: t, Nullable: true}}, nil)
}

// CheckedDefaults returns fields whose defaults, at any depth, are spelt as a table stores them. It refuses one that its field cannot hold.
func CheckedDefaults(fields []arrow.Field) ([]arrow.Field, error) {
	checked := slices.Clone(fields)
	for i, f := range fields {
		if !HasDefaults(f) {
			continue
		}
		children, err := CheckedDefaults(Children(f.Type))
		if err != nil {
			return nil, err
		}
		checked[i].Type = WithChildren(f.Type, children)
		if SetsDefault(f) {
			if checked[i], err = RetypeDefault(f, checked[i]); err != nil {
				return nil, err
			}
		}
	}
	return checked, nil
}

// RetypeDefault returns the field to with the default of from, which is converted as by [Retype].
func RetypeDefault(from, to arrow.Field) (arrow.Field, error) {
	d := DefaultOf(from)
	if d.IsNow && !TakesNow(to.Type) {
		return to, mismatch("the default of %q is now(), which needs a timestamp or date; drop the default first", to.Name)
	}
	if d.JSON == "" {
		return WithDefault(to, d), nil
	}
	value, err := retypeValue(d.JSON, from.Type, to)
	if err != nil {
		return to, &ColumnError{Column: to.Name, Err: fmt.Errorf("its default does not fit: %w", err)}
	}
	d.JSON = ConstantFrom(value).JSON
	return WithDefault(to, d), nil
}

func retypeValue(text string, from arrow.DataType, to arrow.Field) (arrow.Array, error) {
	value, err := parseDefault(text, from, false)
	if err != nil {
		return nil, err
	}
	given := arrow.NewSchema([]arrow.Field{{Name: to.Name, Type: from, Nullable: true}}, nil)
	converter, err := Retype(given, arrow.NewSchema([]arrow.Field{to}, nil))
	if err != nil {
		return nil, err
	}
	row, err := converter.Convert(rowcodec.Decode(given, [][]byte{rowcodec.AppendCell(nil, value)}))
	if err != nil {
		return nil, err
	}
	return row.Column(0), nil
}

// TakesNow reports whether a column of a type can have the time as its default.
func TakesNow(t arrow.DataType) bool { return t.ID() == arrow.TIMESTAMP || t.ID() == arrow.DATE32 }

// Write says how the columns and struct fields that a write's input lacks get their defaults.
type Write struct {
	// Retypes allows the conversions of [Retype].
	Retypes bool
	// Key names columns that the input must have, since a default would pick a row for the writer.
	Key []string
	// Now is the time of an INSERT, in the zone of its session. It is zero for other writes.
	Now time.Time
}

// Converter is [ByName], but what the input lacks gets its default. It also does what [Write.Check] does.
func (w Write) Converter(from, to *arrow.Schema) (*Converter, error) {
	if err := w.Check(from, to); err != nil {
		return nil, err
	}
	return matcher{text: w.Retypes, write: &w}.converter(from, to)
}

// Check refuses input that lacks a column whose default the write cannot apply, and which would silently become null.
func (w Write) Check(input, table *arrow.Schema) error {
	for i := range table.NumFields() {
		f := table.Field(i)
		if DefaultOf(f).NeedsValue() && f.Nullable && !input.HasField(f.Name) && w.ValueOf(f) == nil {
			return mismatch("column %q is missing, and its default is not applied; give its values, "+
				"or allow nulls with ALTER TABLE ... ALTER COLUMN ... DROP DEFAULT", f.Name)
		}
	}
	return nil
}

// ValueOf is [ConstantOf], but also knows the time of an INSERT. A column without a zone gets what the session's clocks show.
func (w Write) ValueOf(f arrow.Field) []byte {
	if !DefaultOf(f).IsNow || w.Now.IsZero() {
		return ConstantOf(f)
	}
	now := w.Now.Truncate(time.Microsecond)
	_, offset := now.Zone()
	local := now.UTC().Add(time.Duration(offset) * time.Second)
	switch t := f.Type.(type) {
	case *arrow.Date32Type:
		return binary.LittleEndian.AppendUint32(nil, uint32(arrow.Date32FromTime(local)))
	case *arrow.TimestampType:
		if t.TimeZone == "" {
			now = local
		}
		return binary.LittleEndian.AppendUint64(nil, uint64(now.UnixNano()/int64(t.Unit.Multiplier())))
	}
	return nil
}
