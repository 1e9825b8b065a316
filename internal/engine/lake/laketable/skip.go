package laketable

import (
	"context"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/engine/lake/lakefile"
	"github.com/tidemark-io/tidemark/internal/engine/lake/laketypes"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
)

// wantsFile reports whether a row of a file may match, and makes it the current one.
func (r *Reader) wantsFile(ctx context.Context, f *dataFile) (bool, error) {
	if err := r.prepareFilter(ctx, f); err != nil {
		return false, err
	}
	r.counters.Files++
	matches := r.mayMatch(f.entry.rows, func(id int32) (lakefile.Metrics, bool) { m, ok := r.metrics[int(id)]; return m, ok })
	if !matches {
		r.counters.FilesSkipped++
	}
	return matches, nil
}

// wantsGroup reports whether a row of the current file's next row group may match.
func (r *Reader) wantsGroup(s *scan) bool {
	r.counters.RowGroups++
	matches := r.mayMatch(s.atGroup(), func(id int32) (lakefile.Metrics, bool) { return s.file.Metrics(s.nextGroup, id) })
	if !matches {
		r.counters.RowGroupsSkipped++
	}
	return matches
}

// prepareFilter gets the metrics of a file, and maps the newest schema, under which the bounds of every file can be read.
func (r *Reader) prepareFilter(ctx context.Context, f *dataFile) (err error) {
	if r.options.Filter == nil {
		return nil
	}
	r.metrics, err = r.table.storage.newMetricsReader().of(ctx, f.entry)
	if err != nil || r.newest != nil {
		return err
	}
	if _, err := r.def.version(int16(r.table.metadata.CurrentSchemaID)); err != nil {
		return err
	}
	r.newest, err = laketypes.New(r.def.newest())
	return err
}

// mayMatch applies the filter to the metrics of so many rows of the current file.
func (r *Reader) mayMatch(rows int64, metrics func(id int32) (lakefile.Metrics, bool)) bool {
	return r.options.Filter == nil || r.options.Filter.MayMatch(func(path []string) (stats filter.Stats) {
		id := r.def.newest().LakeID(fieldID(r.options.Columns, path)) // a file with an older one has no metrics for it
		m, known := metrics(id)
		if !known {
			return stats
		}
		whole, known := r.metrics[int(id)]
		stats.NoNulls = m.Nulls == 0
		stats.AllNull = m.Nulls == rows
		stats.NoNaNs = known && whole.NaNs == 0
		stats.Type, stats.Min, stats.Max = r.newest.Bounds(id, m.Lower, m.Upper)
		return stats
	})
}

// fieldID returns the id of a column or struct field, or -1.
func fieldID(v arrowcast.Version, path []string) int32 {
	id := int32(-1)
	fields, ids := v.Schema.Fields(), v.Fields
	for _, name := range path {
		at := slices.IndexFunc(fields, func(f arrow.Field) bool { return f.Name == name })
		if at < 0 || at >= len(ids) {
			return -1
		}
		id = ids[at]
		fields, ids = arrowcast.Children(fields[at].Type), v.Nested[id]
	}
	return id
}
