package tablecatalog

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// maxBloomFilters bounds the memory of writing a file, which holds all its filters to the end.
const maxBloomFilters = 8

// IsUnsorted reports whether the option SortBy asks for no order, and so names no column.
func IsUnsorted(sortBy []string) bool { return slices.Equal(sortBy, []string{protocol.Unsorted}) }

// isSortable accepts a column of type null, since an ingestion may know a column before any of its values.
func isSortable(t arrow.DataType) bool {
	return rowcodec.IsKeyType(t) || arrow.IsFloating(t.ID()) || t.ID() == arrow.NULL
}

// takesBloomFilter refuses floats, of which equal ones have different hashes, and booleans, for which Parquet has no filter.
func takesBloomFilter(t arrow.DataType) bool {
	return isSortable(t) && !arrow.IsFloating(t.ID()) && t.ID() != arrow.BOOL
}

// isBinary reports whether engines see a column as bytes, and not as text or a UUID.
func isBinary(f arrow.Field) bool {
	if fixed, is := f.Type.(*arrow.FixedSizeBinaryType); is {
		announced := arrowcast.WithExtensions(arrow.NewSchema([]arrow.Field{f}, nil)).Field(0)
		extension, _ := announced.Metadata.GetValue("ARROW:extension:name")
		return fixed.ByteWidth != 16 || extension != "arrow.uuid"
	}
	return arrow.IsBaseBinary(f.Type.ID()) && !rowcodec.IsText(f.Type)
}

// checkLakeColumnsStay refuses an alteration that drops or renames a column of the sort order or with a Bloom filter, and keeps that
// option.
func checkLakeColumnsStay(o protocol.Options, a protocol.Alteration) error {
	isGone := func(name string) bool { return slices.Contains(a.Drop, name) || a.Rename[name] != "" }
	if at := slices.IndexFunc(o.SortBy, isGone); at >= 0 && a.SortBy == nil && !IsUnsorted(o.SortBy) {
		return invalid("the lake is sorted by column %q; to drop or rename it, give a new sort order too", o.SortBy[at])
	}
	if at := slices.IndexFunc(o.BloomFilter, isGone); at >= 0 && a.BloomFilter == nil {
		return invalid("column %q has a Bloom filter; to drop or rename it, give new Bloom filters too", o.BloomFilter[at])
	}
	return nil
}

// checkLakeColumns checks the columns of the sort order and the Bloom filters.
func checkLakeColumns(o protocol.Options, schema *arrow.Schema) error {
	if len(o.BloomFilter) > maxBloomFilters {
		return invalid("a table has Bloom filters for at most %d columns, not %d", maxBloomFilters, len(o.BloomFilter))
	}
	if err := checkColumns(schema, "a Bloom filter", takesBloomFilter, o.BloomFilter...); err != nil {
		return err
	}
	for _, f := range schema.Fields() {
		if slices.Contains(o.BloomFilter, f.Name) && isBinary(f) {
			return invalid("the binary column %q cannot have a Bloom filter, because DuckDB 1.5 would then miss its rows", f.Name)
		}
	}
	if IsUnsorted(o.SortBy) {
		return nil
	}
	return checkColumns(schema, "the sort order", isSortable, o.SortBy...)
}
