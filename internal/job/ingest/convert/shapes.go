package convert

import (
	"encoding/binary"
	"slices"
	"strconv"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
)

// ByNewFields divides a part by the fields, at any depth, that a table lacks and in which its rows have values. Each result has
// only the new fields that all its rows need, so a table that refuses one of those refuses exactly the records that are to blame.
// The results are in the order of their first rows.
func (p Part) ByNewFields(table *arrow.Schema) ([]Part, error) {
	s := shapes{numbers: map[string]uint32{}, ofRow: make([][]uint32, len(p.Index))}
	all := asStruct(p.Rows)
	known := arrow.StructOf(table.Fields()...)
	s.note(array.MakeFromData(all), known, "", sequence(len(p.Index)))

	var rowsOfShape [][]int32
	indexOf := map[string]int{}
	var key []byte
	for row, numbers := range s.ofRow {
		key = key[:0]
		for _, number := range numbers {
			key = binary.LittleEndian.AppendUint32(key, number)
		}
		at, seen := indexOf[string(key)]
		if !seen {
			at = len(rowsOfShape)
			indexOf[string(key)] = at
			rowsOfShape = append(rowsOfShape, nil)
		}
		rowsOfShape[at] = append(rowsOfShape[at], int32(row))
	}

	parts := make([]Part, len(rowsOfShape))
	for i, rows := range rowsOfShape {
		narrowed := p
		narrowed.Rows = asRows(prune(all, s.needed(all.DataType(), known, "", s.ofRow[rows[0]])))
		var err error
		parts[i], err = narrowed.take(rows)
		if err != nil {
			return nil, err
		}
	}
	return parts, nil
}

// shapes is the new fields that the rows of a part use.
type shapes struct {
	// numbers counts the paths of the new fields in the order of the schema, so each list in ofRow is sorted.
	numbers map[string]uint32
	ofRow   [][]uint32
}

// childOf returns the path of a type's child, and the table's type of it, or nil. known is the table's type of the parent, or nil.
func childOf(parent, known arrow.DataType, path string, i int) (string, arrow.DataType) {
	path += "/" + strconv.Itoa(i)
	if known == nil || known.ID() != parent.ID() {
		return path, nil
	}
	row, isStruct := known.(*arrow.StructType)
	if !isStruct {
		return path, storedChildren(known)[i].Type
	}
	f, _ := row.FieldByName(parent.(*arrow.StructType).Field(i).Name)
	return path, f.Type
}

// note finds the new fields in an array. rowOf has the row that each element belongs to, or -1 below a null.
func (s *shapes) note(values arrow.Array, known arrow.DataType, path string, rowOf []int32) {
	if known != nil && len(storedChildren(values.DataType())) == 0 {
		return
	}
	rowOf = slices.Clone(rowOf)
	for i := range rowOf {
		if !hasValue(values, i) {
			rowOf[i] = -1
		}
	}
	if known == nil {
		s.add(path, rowOf)
	}
	switch values := values.(type) {
	case *array.Struct:
		for i := range values.NumField() {
			childPath, childKnown := childOf(values.DataType(), known, path, i)
			s.note(values.Field(i), childKnown, childPath, rowOf)
		}
	case array.ListLike:
		elementRows := slices.Repeat([]int32{-1}, values.ListValues().Len())
		for i, row := range rowOf {
			first, end := values.ValueOffsets(i)
			for element := first; element < end; element++ {
				elementRows[element] = row
			}
		}
		childPath, childKnown := childOf(values.DataType(), known, path, 0)
		s.note(values.ListValues(), childKnown, childPath, elementRows)
	}
}

func (s *shapes) add(path string, rows []int32) {
	number := uint32(len(s.numbers))
	s.numbers[path] = number
	for _, row := range rows {
		if row < 0 {
			continue
		}
		// The elements of a list share their row.
		if used := s.ofRow[row]; len(used) == 0 || used[len(used)-1] != number {
			s.ofRow[row] = append(used, number)
		}
	}
}

// needed returns a type without the new struct fields that are not among used.
func (s *shapes) needed(t, known arrow.DataType, path string, used []uint32) arrow.DataType {
	var fields []arrow.Field
	for i, f := range storedChildren(t) {
		childPath, childKnown := childOf(t, known, path, i)
		_, isUsed := slices.BinarySearch(used, s.numbers[childPath])
		if childKnown != nil || isUsed || t.ID() != arrow.STRUCT {
			f.Type = s.needed(f.Type, childKnown, childPath, used)
			fields = append(fields, f)
		}
	}
	switch t.ID() {
	case arrow.STRUCT:
		return arrow.StructOf(fields...)
	case arrow.LIST:
		return arrow.ListOfField(fields[0])
	case arrow.MAP:
		if entry := storedChildren(fields[0].Type); len(entry) == 2 {
			return arrow.MapOfFields(entry[0], entry[1])
		}
	}
	return t
}
