package tablefile

import (
	"fmt"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
)

// addedColumn belongs to the rows of a file but is not stored with them.
type addedColumn struct {
	arrow.Field
	origin   string // for messages
	optional bool   // a table may lack it
	value    func(row int64) arrowtext.Value
}

const hiveNull = "__HIVE_DEFAULT_PARTITION__"

// folderColumns returns the columns that folders such as region=north name. Those at or above the path that the user gave are
// optional, since any folder can have such a name.
func folderColumns(p Path, style arrowtext.Style) (added []addedColumn) {
	folders := strings.Split(filepath.ToSlash(filepath.Dir(p.Name)), "/")
	for i, folder := range slices.Backward(folders) {
		name, text, ok := strings.Cut(folder, "=")
		if !ok || name == "" || !utf8.ValidString(folder) {
			continue
		}
		v := arrowtext.Value{Text: unescapeFolder(text), Kind: arrowtext.Untyped}
		if text == hiveNull {
			v = arrowtext.Value{}
		}
		var profile arrowtext.Profile
		profile.Add(v, 0)
		t := profile.Type(style)
		if (profile.AmbiguousDate.Text != "" && style.DateOrder == 0) || strings.Contains(v.Text, ",") {
			t = arrow.BinaryTypes.String
		}
		added = slices.Insert(added, 0, addedColumn{
			Name: unescapeFolder(name), Type: t, Nullable: true,
			origin: "a folder's name", optional: i < len(folders)-p.Depth, value: func(int64) arrowtext.Value { return v },
		})
	}
	return added
}

func unescapeFolder(text string) string {
	if plain, err := url.PathUnescape(text); err == nil && utf8.ValidString(plain) {
		return plain
	}
	return text
}

// withoutStored leaves out the added columns that the file has itself, or that a later one repeats.
func withoutStored(added []addedColumn, stored []string) (kept []addedColumn) {
	for _, c := range slices.Backward(added) {
		if locate(c.Name, stored) < 0 {
			kept, stored = slices.Insert(kept, 0, c), append(stored, c.Name)
		}
	}
	return kept
}

// build returns the column's values for some rows, in the type of a field.
func (c addedColumn) build(field arrow.Field, style arrowtext.Style, first, rows int64) (arrow.Array, error) {
	style.Decimal = '.'
	b := arrowtext.NewBuilder(arrow.NewSchema([]arrow.Field{field}, nil), style)
	for row := range rows {
		if err := b.Append([]arrowtext.Value{c.value(first + row)}); err != nil {
			return nil, fmt.Errorf("%s, %w", c.origin, err)
		}
	}
	return b.Finish().Column(0), nil
}

// readWithAdded is formatReader.read, with the added columns filled in.
func (f *File) readWithAdded(target *arrow.Schema, emit func(arrow.RecordBatch) error) error {
	fields, known := target.Fields(), names(target.Fields())
	filled := map[int]addedColumn{}
	for _, c := range f.in.added {
		if at := locate(c.Name, known); at >= 0 {
			fields[at].Nullable, filled[at] = true, c
		} else if !f.opts.IgnoreExtra {
			f.opts.Note(fmt.Sprintf("the table has no column %s, so %s is left out", arrowtext.Quote(c.Name), c.origin))
		}
	}
	if len(filled) == 0 {
		return f.reader.read(target, emit)
	}
	var done int64
	return f.reader.read(arrow.NewSchema(fields, nil), func(rows arrow.RecordBatch) (err error) {
		columns := slices.Clone(rows.Columns())
		for at, c := range filled {
			if columns[at], err = c.build(target.Field(at), f.opts.Style, done, rows.NumRows()); err != nil {
				return err
			}
		}
		done += rows.NumRows()
		return emit(array.NewRecordBatch(target, columns, rows.NumRows()))
	})
}
