package rebuild

import (
	"math"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/bitutil"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// restMover moves values from the column _rest to the columns that fit them, by the rules of an ingestion. It first gives them the
// present names of their columns, and removes those of dropped ones.
type restMover struct {
	at      int
	changes tableservice.RestChanges
	decoder *decode.Flexible
}

// newRestMover takes nullable columns, and returns nil if none is the rest.
func newRestMover(schema *arrow.Schema, changes tableservice.RestChanges) *restMover {
	at := indexOf(schema.Fields(), decode.RestColumn)
	if at < 0 || schema.Field(at).Type.ID() != arrow.STRING {
		return nil
	}
	m := &restMover{at: at, changes: changes, decoder: decode.NewFlexible(decode.FlexibleOptions{MaxBytes: math.MaxInt32})}
	m.decoder.Expect(schema.Fields())
	return m
}

// move leaves a row as it is if one of its columns has another value than its rest has for it.
func (m *restMover) move(rows arrow.RecordBatch) (arrow.RecordBatch, error) {
	if m == nil || rows.Column(m.at).NullN() == int(rows.NumRows()) {
		return rows, nil
	}
	rows = m.changes.ApplyToColumn(rows, m.at)
	decoded, positions, err := m.decode(rows.Column(m.at).(*array.String))
	if err != nil || len(positions) == 0 {
		return rows, err
	}
	base, err := arrowcast.Take(rows, positions)
	if err != nil {
		return nil, err
	}
	o := newOverlay(len(positions), true)
	columns := slices.Clone(base.Columns())
	for i, f := range rows.Schema().Fields() {
		over := decoded.Column(decoded.Schema().FieldIndices(f.Name)[0])
		if i == m.at {
			columns[i] = over
		} else if columns[i], err = o.columns(columns[i], over); err != nil {
			return nil, err
		}
	}
	chosen := sequence(int(rows.NumRows()))
	for i, at := range positions {
		if !o.conflicts[i] {
			chosen[at] = int32(len(chosen) + i)
		}
	}
	moved := array.NewRecordBatch(rows.Schema(), columns, base.NumRows())
	return arrowcast.Take(arrowbatch.Concatenate(rows.Schema(), []arrow.RecordBatch{rows, moved}), chosen)
}

// decode returns a row for each text that is one JSON object, and the positions of those texts.
func (m *restMover) decode(texts *array.String) (arrow.RecordBatch, []int32, error) {
	var objects [][]byte
	var all []int32
	for row := range texts.Len() {
		if texts.IsValid(row) && strings.HasPrefix(texts.Value(row), "{") {
			objects = append(objects, []byte(texts.Value(row)))
			all = append(all, int32(row))
		}
	}
	run, fits := m.decoder.Decode(objects, decode.Restraint{Frozen: true}, nil)
	if !fits {
		return nil, nil, arrowbatch.ErrTooLarge
	}
	var single, positions []int32
	for row, at := range run.Index {
		repeats := (row > 0 && run.Index[row-1] == at) || (row+1 < len(run.Index) && run.Index[row+1] == at)
		if !repeats {
			single = append(single, int32(row))
			positions = append(positions, all[at])
		}
	}
	if len(single) == 0 {
		return nil, nil, nil
	}
	decoded, err := arrowcast.Take(run.Rows, single)
	return decoded, positions, err
}

func sequence(n int) []int32 {
	indices := make([]int32, n)
	for i := range indices {
		indices[i] = int32(i)
	}
	return indices
}

// overlay fills the nulls of columns with the values of others, field by field within structs.
type overlay struct {
	// conflicts marks the rows in which both have a value, and the two differ.
	conflicts []bool
	// replacesLists makes two lists no conflict. The rest has a whole array if its column lacks any of the items.
	replacesLists bool
}

func newOverlay(rows int, replacesLists bool) *overlay {
	return &overlay{conflicts: make([]bool, rows), replacesLists: replacesLists}
}

// columns takes two of the same type.
func (o *overlay) columns(base, over arrow.Array) (arrow.Array, error) {
	if over.NullN() == over.Len() {
		return base, nil
	}
	all := slices.Repeat([]bool{true}, base.Len())
	return o.fields(base, over, all, all)
}

// fields takes for each side the rows whose enclosing structs are not null.
func (o *overlay) fields(base, over arrow.Array, inBase, inOver []bool) (arrow.Array, error) {
	hasBase := present(base, inBase)
	hasOver := present(over, inOver)
	if base.DataType().ID() == arrow.STRUCT {
		return o.structs(base.(*array.Struct), over.(*array.Struct), hasBase, hasOver)
	}
	replaces := o.replacesLists && arrow.IsListLike(base.DataType().ID())
	chosen := sequence(base.Len())
	for row := range chosen {
		at := int64(row)
		if hasBase[row] && hasOver[row] && !replaces && !array.SliceEqual(base, at, at+1, over, at, at+1) {
			o.conflicts[row] = true
		}
		if hasOver[row] || !inBase[row] {
			chosen[row] += int32(len(chosen))
		}
	}
	both := rowcodec.Concatenate(base, over)
	schema := arrow.NewSchema([]arrow.Field{{Type: both.DataType(), Nullable: true}}, nil)
	taken, err := arrowcast.Take(array.NewRecordBatch(schema, []arrow.Array{both}, int64(both.Len())), chosen)
	if err != nil {
		return nil, err
	}
	return taken.Column(0), nil
}

func (o *overlay) structs(base, over *array.Struct, hasBase, hasOver []bool) (arrow.Array, error) {
	children := make([]arrow.ArrayData, base.NumField())
	for i := range children {
		child, err := o.fields(base.Field(i), over.Field(i), hasBase, hasOver)
		if err != nil {
			return nil, err
		}
		children[i] = child.Data()
	}
	validity := make([]byte, bitutil.BytesForBits(int64(base.Len())))
	nulls := 0
	for row := range base.Len() {
		if hasBase[row] || hasOver[row] {
			bitutil.SetBit(validity, row)
		} else {
			nulls++
		}
	}
	buffers := []*memory.Buffer{memory.NewBufferBytes(validity)}
	return array.MakeFromData(array.NewData(base.DataType(), base.Len(), buffers, children, nulls, 0)), nil
}

func present(values arrow.Array, within []bool) []bool {
	has := make([]bool, len(within))
	for row := range has {
		has[row] = within[row] && !arrowtext.IsNull(values, row)
	}
	return has
}
