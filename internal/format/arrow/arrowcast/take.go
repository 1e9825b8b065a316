package arrowcast

import (
	"math"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/bitutil"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
)

// Take copies the rows at the given indices, which are distinct, out of a batch of plain types.
func Take(rows arrow.RecordBatch, indices []int32) (_ arrow.RecordBatch, err error) {
	g := gatherer{left: math.MaxInt32}
	defer g.recover(&err)
	runs := longRuns(indices)
	columns := make([]arrow.Array, rows.NumCols())
	for i, column := range rows.Columns() {
		g.column = rows.ColumnName(i)
		data := g.copyRuns(column, runs, len(indices))
		if data == nil {
			data = g.gather(column, column.DataType(), rowcodec.Mapping{}, indices)
		}
		columns[i] = array.MakeFromData(data)
	}
	return array.NewRecordBatch(rows.Schema(), columns, int64(len(indices))), nil
}

// run is the rows in [from, to).
type run struct{ from, to int }

// minRunRows is the average length from which copying runs is faster than copying values.
const minRunRows = 4

// longRuns returns indices as runs, or nil if those are short or an index selects no value.
func longRuns(indices []int32) []run {
	var runs []run
	for i := 0; i < len(indices); {
		first := i
		i++
		for i < len(indices) && indices[i] == indices[i-1]+1 {
			i++
		}
		if indices[first] < 0 || len(runs) >= len(indices)/minRunRows {
			return nil
		}
		runs = append(runs, run{int(indices[first]), int(indices[i-1]) + 1})
	}
	return runs
}

// copyRuns returns the n values of a flat column that runs select. It returns nil without runs, and for other columns.
func (g *gatherer) copyRuns(column arrow.Array, runs []run, n int) arrow.ArrayData {
	if runs == nil {
		return nil
	}
	source := column.Data()
	var buffers [][]byte
	switch t := source.DataType().(type) {
	case *arrow.BooleanType, *arrow.DictionaryType, arrow.ExtensionType:
		return nil
	case *arrow.StringType, *arrow.BinaryType:
		if source.Buffers()[2] == nil {
			return nil
		}
		buffers = g.copyBinaryRuns(source, runs, n)
	case arrow.FixedWidthDataType:
		width := t.BitWidth() / 8
		values := source.Buffers()[1].Bytes()[source.Offset()*width:]
		out := g.bytes(n * width)[:0]
		for _, r := range runs {
			out = append(out, values[r.from*width:r.to*width]...)
		}
		buffers = [][]byte{out}
	default:
		return nil
	}
	validity, nulls := g.copyValidityRuns(column, runs, n)
	all := []*memory.Buffer{validity}
	for _, b := range buffers {
		all = append(all, memory.NewBufferBytes(b))
	}
	return array.NewData(source.DataType(), n, all, nil, nulls, 0)
}

func (g *gatherer) copyBinaryRuns(source arrow.ArrayData, runs []run, n int) [][]byte {
	offsets := arrow.GetData[int32](source.Buffers()[1].Bytes())[source.Offset():]
	total := 0
	for _, r := range runs {
		total += int(offsets[r.to] - offsets[r.from])
	}
	values := g.bytes(total)[:0]
	outOffsets := g.indices(n + 1)[:1]
	for _, r := range runs {
		shift := int32(len(values)) - offsets[r.from]
		for _, end := range offsets[r.from+1 : r.to+1] {
			outOffsets = append(outOffsets, end+shift)
		}
		values = append(values, source.Buffers()[2].Bytes()[offsets[r.from]:offsets[r.to]]...)
	}
	return [][]byte{arrow.GetBytes(outOffsets), values}
}

func (g *gatherer) copyValidityRuns(column arrow.Array, runs []run, n int) (bitmap *memory.Buffer, nulls int) {
	if column.NullN() == 0 {
		return nil, 0
	}
	bits := g.bytes((n + 7) / 8)
	source := column.NullBitmapBytes()
	offset := column.Data().Offset()
	next := 0
	for _, r := range runs {
		for at := offset + r.from; at < offset+r.to; at++ {
			bits[next>>3] |= (source[at>>3] >> (at & 7) & 1) << (next & 7)
			next++
		}
	}
	nulls = n - bitutil.CountSetBits(bits, 0, n)
	if nulls == 0 {
		return nil, 0
	}
	return memory.NewBufferBytes(bits), nulls
}
