package arrowbatch

import (
	"bytes"
	"sort"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/bitutil"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/base/bufpool"
)

// Checked is what [Message.CheckPacked] has learned of a message. It may alias that.
type Checked struct {
	// Unpacked has the validated rows of the columns that were decoded, in the order of the schema.
	Unpacked arrow.RecordBatch
	// Outlines has an element for each column of the schema, which is nil if it was decoded.
	Outlines []*Outline
	// Space is from the pool, and has the decoded columns. The caller returns it when it is done with those.
	Space []byte
}

// Outline describes the values of a packed column without having them.
type Outline struct {
	// Witnesses has one column with the type and name of the packed one, and no nulls: its dictionary, or the bounds of its runs.
	Witnesses arrow.RecordBatch
	// HasDictionary says which of the two they are.
	HasDictionary bool
	// Nulls is the number of nulls in the packed column.
	Nulls int

	validity   []byte // nil without nulls
	omitsNulls bool
	runs       []outlinedRun
}

// outlinedRun says that the values before end, back to the previous run, lie within the bounds of the witnesses [first, last].
type outlinedRun struct{ end, first, last int32 }

// Range returns witnesses [first, end) whose least and greatest bound the values of the rows [from, to), and whether those have a null.
// There are no witnesses if all are null.
func (o *Outline) Range(from, to int) (first, end int, hasNulls bool) {
	values := to - from
	if o.validity != nil {
		values = bitutil.CountSetBits(o.validity, from, to-from)
	}
	hasNulls = values < to-from
	if values == 0 {
		return 0, 0, hasNulls
	}
	if o.omitsNulls {
		from = bitutil.CountSetBits(o.validity, 0, from)
		to = from + values
	}
	first = int(o.Witnesses.NumRows())
	for _, r := range o.runs[sort.Search(len(o.runs), func(i int) bool { return int(o.runs[i].end) > from }):] {
		first, end = min(first, int(r.first)), max(end, int(r.last)+1)
		if int(r.end) >= to {
			break
		}
	}
	return first, end, hasNulls
}

// CheckPacked succeeds only if [Message.Decode] would, for all columns or any of them. It decodes just the columns that are not packed,
// and those that the caller needs. Of the others it reads the headers of the runs, the validity bitmaps and the dictionaries, and adds
// up the lengths of texts. pool may be nil.
func (m Message) CheckPacked(schema *arrow.Schema, isNeeded func(column int) bool, pool *bufpool.Pool) (_ Checked, err error) {
	defer recoverCorrupt(&err)
	if m.Codec != Packed || !m.plain() {
		return Checked{}, corrupt("not a V5 record batch of packed columns")
	}
	starts, err := m.layout(schema)
	if err != nil {
		return Checked{}, err
	}
	c := Checked{Outlines: make([]*Outline, schema.NumFields())}
	var positions []int
	var fields []arrow.Field
	for i := range c.Outlines {
		f, n := schema.Field(i), m.nodes[starts[i].node]
		if !isNeeded(i) && n.length == m.Rows {
			c.Outlines[i] = outlineOf(f, n, m.buffers[starts[i].buffer:starts[i+1].buffer])
		}
		if c.Outlines[i] == nil {
			positions = append(positions, i)
			fields = append(fields, f)
		}
	}
	if m, err = m.Project(schema, positions); err != nil {
		return Checked{}, err
	}
	c.Space = pool.Get(m.DecompressSpace())
	if m, _, err = m.Decompress(c.Space); err != nil {
		return Checked{}, err
	}
	c.Unpacked, err = m.Decode(arrow.NewSchema(fields, nil))
	return c, err
}

// outlineOf returns nil unless the buffers are a packed array of the field's type, all of whose values are valid. Otherwise decoding
// the column shows what is wrong with it, if anything.
func outlineOf(f arrow.Field, n node, buffers [][]byte) *Outline {
	want := packableOf(f.Type, n)
	if want.kind == notPackable || want.kind == listOffsets || packedSpan(buffers) != len(buffers) {
		return nil
	}
	p := newPacker()
	defer p.release()
	if p.parse(buffers, nil) != nil || p.width != want.width || p.count != want.count || p.values.count == 0 {
		return nil
	}
	o := &Outline{HasDictionary: p.flags&hasDictionary != 0, Nulls: int(n.nulls), omitsNulls: p.flags&omitsNulls != 0}
	if o.Nulls > 0 || o.omitsNulls {
		o.validity = p.validity
		if 8*len(o.validity) < p.count || bitutil.CountSetBits(o.validity, 0, p.count) != p.count-o.Nulls {
			return nil
		}
	}
	var witnesses arrow.Array
	if want.kind == textValues {
		witnesses = p.textWitnesses(f.Type)
	} else {
		witnesses = p.numberWitnesses(f.Type)
	}
	if witnesses == nil {
		return nil
	}
	o.Witnesses = array.NewRecordBatch(arrow.NewSchema([]arrow.Field{f}, nil), []arrow.Array{witnesses}, int64(witnesses.Len()))
	if validate(o.Witnesses) != nil {
		return nil
	}
	o.runs = make([]outlinedRun, len(p.values.runs))
	end := int32(0)
	for i, r := range p.values.runs {
		end += int32(r.count)
		o.runs[i] = outlinedRun{end: end, first: int32(2 * i), last: int32(2*i + 1)}
		if o.HasDictionary {
			o.runs[i].first, o.runs[i].last = int32(r.low), int32(r.high)
		}
	}
	return o
}

func (p *packer) textWitnesses(t arrow.DataType) arrow.Array {
	if p.checkTextSize() != nil {
		return nil
	}
	return newArray(t, p.entries.count, p.narrowed(p.dictionaryOffsets()), bytes.Clone(p.text))
}

// numberWitnesses returns nil if the order of the stored integers is not that of the type's values.
func (p *packer) numberWitnesses(t arrow.DataType) arrow.Array {
	var witnesses []int64
	switch {
	case p.flags&hasDictionary != 0:
		witnesses = p.entries.unpack(p.space(0, p.entries.count))
	case arrow.IsFloating(t.ID()) != (p.flags&isFloat != 0), arrow.IsUnsignedInteger(t.ID()) && p.values.low < 0:
		return nil
	default:
		witnesses = p.space(0, 2*len(p.values.runs))
		for i, r := range p.values.runs {
			witnesses[2*i], witnesses[2*i+1] = r.low, r.high
		}
	}
	p.scaleUp(witnesses)
	return newArray(t, len(witnesses), p.narrowed(witnesses))
}

func (p *packer) narrowed(values []int64) []byte {
	b := make([]byte, (len(values)*p.width+7)&^7)
	narrow(b, values, p.width)
	return b
}

// newArray returns an array without nulls.
func newArray(t arrow.DataType, length int, contents ...[]byte) arrow.Array {
	buffers := make([]*memory.Buffer, 1, maxArrayBuffers)
	for _, b := range contents {
		buffers = append(buffers, memory.NewBufferBytes(aligned(b)))
	}
	return array.MakeFromData(array.NewData(t, length, buffers, nil, 0, 0))
}
