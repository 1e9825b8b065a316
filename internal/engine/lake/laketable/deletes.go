package laketable

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"iter"
	"math/bits"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/bitutil"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/engine/lake/lakefile"
	"github.com/tidemark-io/tidemark/internal/engine/lake/laketypes"
)

// The field ids that Iceberg reserves for position delete files.
const (
	pathID     = 2147483546
	positionID = 2147483545
)

const deleteBatchRows = 4096

var deletesLayout = lakefile.Layout{
	Fields: []arrow.Field{
		laketypes.StoredField("file_path", arrow.BinaryTypes.String, false, pathID),
		laketypes.StoredField("pos", arrow.PrimitiveTypes.Int64, false, positionID),
	},
	Ascending: "pos",
}

// rowSet has a bit for each row of a data file. The nil set is empty.
type rowSet []byte

func newRowSet(f *dataFile) rowSet { return make(rowSet, (f.entry.rows+63)/64*8) }

func (s rowSet) has(position int64) bool { return s != nil && bitutil.BitIsSet(s, int(position)) }

func (s rowSet) add(position int64) { bitutil.SetBit(s, int(position)) }

func (s rowSet) all(yield func(int64) bool) {
	for at := 0; at < len(s); at += 8 { // by words, since few rows of a large file are deleted
		for word := binary.LittleEndian.Uint64(s[at:]); word != 0; word &= word - 1 {
			if !yield(int64(8*at + bits.TrailingZeros64(word))) {
				return
			}
		}
	}
}

// writeDeletes writes a delete file for one data file. positions ascend, and the oldest of them was deleted at a time in ms.
func (t *Table) writeDeletes(ctx context.Context, f *dataFile, positions iter.Seq[int64], time int64) (File, error) {
	name := fileName{bucket: f.entry.bucket, isDeletes: true, dataID: f.entry.dataID, time: time}
	file := File{Name: name.format(t.version + 1), Partition: f.entry.partition}
	w, err := lakefile.Create(ctx, t.storage.Store, t.storage.key(file.Name), deletesLayout)
	if err != nil {
		return File{}, err
	}
	defer w.Abort()
	url := t.storage.url(f.entry.name)
	paths := array.NewStringBuilder(memory.DefaultAllocator)
	var batch []int64
	flush := func() error {
		columns := []arrow.Array{paths.NewArray(), int64Array(batch)}
		rows := int64(len(batch))
		batch = nil
		return w.Write(columns, rows, 8*rows)
	}
	for position := range positions {
		if len(batch) == deleteBatchRows {
			if err := flush(); err != nil {
				return File{}, err
			}
		}
		paths.Append(url)
		batch = append(batch, position)
	}
	if err := flush(); err != nil {
		return File{}, err
	}
	summary, err := w.Finish()
	file.setSummary(summary)
	// With the whole path as both bounds, engines apply the file to this data file alone.
	file.Columns = map[int]lakefile.Metrics{pathID: {NaNs: -1, Lower: []byte(url), Upper: []byte(url)}}
	return file, err
}

// readDeletes adds the positions of delete files to the set of their data file.
func (t *Table) readDeletes(ctx context.Context, f *dataFile, deletes []*entry, into rowSet) error {
	for _, d := range deletes {
		r, err := lakefile.Open(ctx, t.storage.Store, t.storage.key(d.name), d.bytes)
		if err != nil {
			return err
		}
		for g := range r.Groups() {
			group, err := r.Read(ctx, g, []int32{positionID})
			if err != nil {
				return err
			}
			if err := addPositions(group, f.entry.rows, into); err != nil {
				return fmt.Errorf("deletes of %s: %w", t.storage.key(f.entry.name), err)
			}
		}
	}
	return nil
}

func addPositions(group *lakefile.Group, rows int64, into rowSet) error {
	for {
		columns, _, err := group.Next()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		positions, ok := columns[0].(*array.Int64)
		if !ok {
			return fmt.Errorf("the positions have the type %s", columns[0].DataType())
		}
		for _, position := range positions.Int64Values() {
			if position < 0 || position >= rows {
				return fmt.Errorf("position %d is outside the file", position)
			}
			into.add(position)
		}
	}
}

// mergeDeletes writes one delete file in place of some of a data file's.
func (t *Table) mergeDeletes(ctx context.Context, f *dataFile, deletes []*entry) (File, error) {
	positions := newRowSet(f)
	if err := t.readDeletes(ctx, f, deletes, positions); err != nil {
		return File{}, err
	}
	return t.writeDeletes(ctx, f, positions.all, oldestDelete(deletes))
}

// oldestDelete returns the earliest time of delete files, of which there is at least one.
func oldestDelete(deletes []*entry) int64 {
	return slices.MinFunc(deletes, func(a, b *entry) int { return cmp.Compare(a.time, b.time) }).time
}
