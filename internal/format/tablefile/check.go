package tablefile

import (
	"maps"

	"github.com/apache/arrow-go/v18/arrow"
)

// checkedRows is the result of a read, which spares a small file another one.
type checkedRows struct {
	target  *arrow.Schema
	notes   []string
	batches []arrow.RecordBatch
	omitted []map[string][]bool // for each batch
}

// Check is [File.Read] without notes, and may come before that. It does nothing for a pipe that can be read only once.
//
// If the rows take at most maxKeptBytes, it keeps them for a Read with the same target, and returns their size.
func (f *File) Check(target *arrow.Schema, maxKeptBytes int64, emit func(arrow.RecordBatch) error) (keptBytes int64, err error) {
	if f.in.pipe != nil {
		return 0, nil
	}
	kept := &checkedRows{target: target}
	f.in.isChecking, f.in.checked = true, kept
	err = f.Read(target, func(rows arrow.RecordBatch) error {
		for _, column := range rows.Columns() {
			keptBytes += int64(column.Data().SizeInBytes())
		}
		if keptBytes <= maxKeptBytes {
			rows.Retain()
			kept.batches = append(kept.batches, rows)
			kept.omitted = append(kept.omitted, maps.Clone(f.Omitted()))
		} else {
			kept.batches, kept.omitted = nil, nil
		}
		return emit(rows)
	})
	f.in.isChecking = false
	if err != nil || keptBytes > maxKeptBytes {
		f.in.checked, keptBytes = nil, 0
	}
	defer func() { _ = f.in.file.release() }()                                                     // it was only read
	if typed, isTyped := f.reader.(*typedFile); err == nil && isTyped && typed.format == "arrow" { // whose reader cannot go back
		err = typed.guard(typed.open)
	}
	return keptBytes, err
}

// replay is [File.Read] for the rows that were kept.
func (f *File) replay(kept *checkedRows, emit func(arrow.RecordBatch) error) error {
	for _, text := range kept.notes {
		f.opts.Note(text)
	}
	for i, rows := range kept.batches {
		f.in.changes.omitted = kept.omitted[i]
		if err := emit(rows); err != nil {
			return err
		}
	}
	return nil
}
