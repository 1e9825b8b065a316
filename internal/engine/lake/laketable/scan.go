package laketable

import (
	"context"
	"fmt"
	"io"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/engine/lake/lakefile"
	"github.com/tidemark-io/tidemark/internal/engine/lake/laketypes"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
)

// scan reads some columns of a data file in order, deleted rows included.
type scan struct {
	key     string
	file    *lakefile.Reader
	mapping *laketypes.Mapping // of the wanted columns that the file has
	columns arrowcast.Version
	// times and offsets ask for the hidden columns.
	times, offsets bool

	position  int64 // of the next row
	nextGroup int
	group     *lakefile.Group // nil between row groups
	groupEnd  int64
}

// scanned is consecutive rows of a file.
type scanned struct {
	rows     arrow.RecordBatch
	position int64
	times    []int64
	offsets  []int64 // only of a sorted file
}

// openScan does not read the hidden columns unless times is set.
func (t *Table) openScan(ctx context.Context, def Definition, f *dataFile, columns arrowcast.Version, times bool) (*scan, error) {
	s := &scan{key: t.storage.key(f.entry.name), columns: columns, times: times, offsets: times && def.hasOffsets(f)}
	var err error
	if s.file, err = lakefile.Open(ctx, t.storage.Store, s.key, f.entry.bytes); err != nil {
		return nil, err
	}
	if rows := s.file.Rows(); rows != f.entry.rows {
		return nil, fmt.Errorf("%s: it has %d rows, but its manifest says %d", s.key, rows, f.entry.rows)
	}
	stored, err := def.version(s.file.SchemaID)
	if err != nil {
		return nil, err
	}
	s.mapping, err = laketypes.New(stored.At(stored.Shared(columns)))
	return s, err
}

// keepStoredTypes leaves the conversion to the caller, because the rows that it leaves out may not fit the types that it wants.
func (s *scan) keepStoredTypes() { s.columns = s.mapping.Version() }

// atGroup returns the number of rows of the row group that starts at the position, or 0 if none does.
func (s *scan) atGroup() int64 {
	if s.group != nil || s.nextGroup == s.file.Groups() {
		return 0
	}
	return s.file.GroupRows(s.nextGroup)
}

func (s *scan) skipGroup() {
	s.position += s.atGroup()
	s.nextGroup++
}

// toGroup moves to the start of a row group, also after an error.
func (s *scan) toGroup(group int) {
	s.group = nil
	s.position = 0
	for s.nextGroup = 0; s.nextGroup < group; {
		s.skipGroup()
	}
}

// seek skips the row groups that end at or before a position.
func (s *scan) seek(position int64) {
	for s.atGroup() > 0 && s.position+s.atGroup() <= position {
		s.skipGroup()
	}
}

// next returns further rows of one row group, or io.EOF.
func (s *scan) next(ctx context.Context) (scanned, error) {
	if s.group == nil {
		if err := s.fetchGroup(ctx); err != nil {
			return scanned{}, err
		}
	}
	stored, count, err := s.group.Next()
	if err != nil {
		return scanned{}, err
	}
	result := scanned{position: s.position}
	if s.offsets {
		if stored, result.offsets, err = s.cutHidden(stored); err != nil {
			return scanned{}, err
		}
	}
	if s.times {
		if stored, result.times, err = s.cutHidden(stored); err != nil {
			return scanned{}, err
		}
	}
	rows, err := s.mapping.Decode(stored, count)
	if err == nil {
		result.rows, err = laketypes.Convert(rows, s.mapping.Version(), s.columns)
	}
	if err != nil {
		return scanned{}, fmt.Errorf("%s: %w", s.key, err)
	}
	s.position += count
	if s.position == s.groupEnd {
		s.group = nil
	}
	return result, nil
}

// cutHidden splits off the values of the last column.
func (s *scan) cutHidden(stored []arrow.Array) (others []arrow.Array, values []int64, err error) {
	last, ok := stored[len(stored)-1].(*array.Int64)
	if !ok {
		return nil, nil, fmt.Errorf("%s: the commit times or offsets are not numbers", s.key)
	}
	return stored[:len(stored)-1], last.Int64Values(), nil
}

// fieldIDs returns those of the stored columns that the scan reads.
func (s *scan) fieldIDs() []int32 {
	ids := s.mapping.Sources()
	if s.times {
		ids = append(ids, laketypes.FieldID(timeField))
	}
	if s.offsets {
		ids = append(ids, laketypes.FieldID(offsetField))
	}
	return ids
}

func (s *scan) fetchGroup(ctx context.Context) (err error) {
	rows := s.atGroup()
	if rows == 0 {
		return io.EOF
	}
	if s.group, err = s.file.Read(ctx, s.nextGroup, s.fieldIDs()); err != nil {
		return err
	}
	s.nextGroup++
	s.groupEnd = s.position + rows
	return nil
}

// each passes the remaining rows to use.
func (s *scan) each(ctx context.Context, use func(scanned) error) error {
	for {
		rows, err := s.next(ctx)
		if err == io.EOF {
			return nil
		}
		if err == nil {
			err = use(rows)
		}
		if err != nil {
			return err
		}
	}
}

// slice returns the rows at the positions [from, to) of the file, which overlap these.
func (s scanned) slice(from, to int64) scanned {
	first := max(from-s.position, 0)
	end := min(to-s.position, s.rows.NumRows())
	if s.times != nil {
		s.times = s.times[first:end]
	}
	return scanned{rows: s.rows.NewSlice(first, end), position: s.position + first, times: s.times}
}
