package laketable

import (
	"context"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketypes"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/objstore"
)

// This file serves clients that read the Parquet files themselves.

// LogFiles returns the files that have the rows of a log table's bucket from start to [Table.Offset]. complete is false if some of
// those rows are lost, or if the bucket [Table.AwaitsTrim].
func (t *Table) LogFiles(b Bucket, start int64) (files []flightrpc.DataFile, complete bool) {
	if t.AwaitsTrim(b, start) {
		return nil, false
	}
	next := start
	for _, r := range runsOf(t.files[b]) {
		if r.live().To <= next {
			continue
		}
		if r.live().From > next {
			return nil, false
		}
		for _, f := range r.files {
			file := flightrpc.DataFile{LakeFile: f.entry.described(), Skip: next - f.entry.offset}
			if r.isSorted() {
				file = f.withDeletes()
			}
			files = append(files, file)
		}
		next = r.live().To
	}
	return files, next >= t.Offset(b)
}

// AwaitsTrim reports whether a sorted run of a log table's bucket has rows both below and from start on, of which the former are not
// all deleted yet. Only a delete file can say where those are.
func (t *Table) AwaitsTrim(b Bucket, start int64) bool {
	return slices.ContainsFunc(runsOf(t.files[b]), func(r fileRun) bool {
		return r.isSorted() && r.live().From < start && start < r.live().To
	})
}

// KeyedFiles returns the files of a primary-key table's bucket, or the shared ones of a partition.
func (t *Table) KeyedFiles(b Bucket) (files []flightrpc.DataFile) {
	for _, f := range t.files[b] {
		files = append(files, f.withDeletes())
	}
	return files
}

func (f *dataFile) withDeletes() flightrpc.DataFile {
	file := flightrpc.DataFile{LakeFile: f.entry.described()}
	for _, d := range f.deletes {
		file.Deletes = append(file.Deletes, d.described())
	}
	return file
}

func (e *entry) described() flightrpc.LakeFile {
	return flightrpc.LakeFile{Name: e.name, Bytes: e.bytes, Rows: e.rows}
}

// FileColumns finds each column of the newest schema in the files of a table that does not [Table.NeedsRewrite].
func FileColumns(def Definition) ([]flightrpc.FileColumn, error) {
	newest := def.newest()
	mapping, err := laketypes.New(newest)
	if err != nil {
		return nil, err
	}
	stored := fieldsByID(mapping.Stored())
	columns := make([]flightrpc.FileColumn, len(newest.Fields))
	for i, id := range newest.Fields {
		id = newest.LakeID(id)
		if _, exists := stored[id]; exists {
			columns[i].FieldID = id
			columns[i].Differs = mapping.Differs(id)
		}
		if _, exists := stored[id+laketypes.HiddenIDs]; exists {
			columns[i].ExactID = id + laketypes.HiddenIDs
		}
	}
	mayDiffer := func(c flightrpc.FileColumn) bool {
		return c.ExactID != 0 || (c.FieldID != 0 && arrow.IsNested(stored[c.FieldID].Type.ID()))
	}
	if !slices.ContainsFunc(columns, mayDiffer) {
		return columns, nil
	}
	for _, version := range def.Versions[:len(def.Versions)-1] {
		earlier, err := laketypes.New(version)
		if err != nil { // so no file has it
			continue
		}
		before := fieldsByID(earlier.Stored())
		for i, c := range columns {
			old, exists := before[c.FieldID]
			_, hadExact := before[c.ExactID]
			if exists && (!keepsNames(old.Type, stored[c.FieldID].Type) || (c.ExactID != 0 && !hadExact)) {
				columns[i].Differs = true
			}
		}
	}
	return columns, nil
}

func fieldsByID(fields []arrow.Field) map[int32]arrow.Field {
	byID := make(map[int32]arrow.Field, len(fields))
	for _, f := range fields {
		byID[laketypes.FieldID(f)] = f
	}
	return byID
}

// keepsNames reports whether every field within a stored type is in a later one under the same id and name.
func keepsNames(old, later arrow.DataType) bool {
	kept := fieldsByID(arrowcast.Children(later))
	for _, f := range arrowcast.Children(old) {
		same, exists := kept[laketypes.FieldID(f)]
		if !exists || same.Name != f.Name || !keepsNames(f.Type, same.Type) {
			return false
		}
	}
	return true
}

// ReadFile is [objstore.Store.ReadRange] for a data or delete file. Any other name is an [objstore.ErrInvalid].
func (s Storage) ReadFile(ctx context.Context, name string, p []byte, offset int64) error {
	if !dataPattern.MatchString(name) {
		return fmt.Errorf("%w: not the name of a data or delete file", objstore.ErrInvalid)
	}
	return s.Store.ReadRange(ctx, s.key(name), p, offset)
}
