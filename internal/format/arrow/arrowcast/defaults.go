package arrowcast

import (
	"strconv"

	"github.com/apache/arrow-go/v18/arrow"
)

// defaultKey is the key of a column's metadata that says whether SQL has declared a default for it. Tables apply none.
const defaultKey = "tidemark.has_default"

// WithDefault returns a column that says whether a default was declared for it.
func WithDefault(f arrow.Field, hasDefault bool) arrow.Field {
	metadata := f.Metadata.ToMap()
	metadata[defaultKey] = strconv.FormatBool(hasDefault)
	f.Metadata = arrow.MetadataFrom(metadata)
	return f
}

// HasDefault reports what [WithDefault] has said of a column, and whether it has said anything.
func HasDefault(f arrow.Field) (hasDefault, isMarked bool) {
	mark, isMarked := f.Metadata.GetValue(defaultKey)
	return mark == "true", isMarked
}

// CheckDefaults refuses input that lacks a column with a declared default, which would silently become null.
func CheckDefaults(input, table *arrow.Schema) error {
	for i := range table.NumFields() {
		f := table.Field(i)
		if hasDefault, _ := HasDefault(f); hasDefault && f.Nullable && !input.HasField(f.Name) {
			return mismatch("column %q is missing, and its default is not applied; give its values, "+
				"or allow nulls with ALTER TABLE ... ALTER COLUMN ... DROP DEFAULT", f.Name)
		}
	}
	return nil
}
