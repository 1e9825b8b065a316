package laketable

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/arrow/filter"
	"github.com/tidemark-io/tidemark/internal/lake/lakefile"
	"github.com/tidemark-io/tidemark/internal/lake/laketypes"
)

// prepareFilter maps the newest schema, under which the bounds of every file can be read.
func (r *Reader) prepareFilter() (err error) {
	if r.options.Filter == nil || r.newest != nil {
		return nil
	}
	if _, err := r.def.version(int16(r.table.metadata.CurrentSchemaID)); err != nil {
		return err
	}
	r.newest, err = laketypes.New(r.def.newest())
	return err
}

// mayMatch applies the filter to the metrics of so many rows of a file.
func (r *Reader) mayMatch(f *dataFile, rows int64, metrics func(id int32) (lakefile.Metrics, bool)) bool {
	return r.options.Filter == nil || r.options.Filter.MayMatch(func(path []string) (stats filter.Stats) {
		id := fieldID(r.options.Columns, path)
		m, known := metrics(id)
		if !known {
			return stats
		}
		whole, known := f.Columns[int(id)]
		stats.NoNulls, stats.AllNull, stats.NoNaNs = m.Nulls == 0, m.Nulls == rows, known && whole.NaNs == 0
		stats.Type, stats.Min, stats.Max = r.newest.Bounds(id, m.Lower, m.Upper)
		return stats
	})
}

// fieldID returns the id of a column or struct field, or -1.
func fieldID(v arrowcast.Version, path []string) int32 {
	id, fields, ids := int32(-1), v.Schema.Fields(), v.Fields
	for _, name := range path {
		at := slices.IndexFunc(fields, func(f arrow.Field) bool { return f.Name == name })
		if at < 0 || at >= len(ids) {
			return -1
		}
		id, fields, ids = ids[at], arrowcast.Children(fields[at].Type), v.Nested[ids[at]]
	}
	return id
}
