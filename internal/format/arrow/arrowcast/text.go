package arrowcast

import (
	"cmp"
	"maps"
	"regexp"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
)

// After returns v with the BeforeText, LakeIDs and Initials that it has as the successor of another version.
func (v Version) After(previous Version) Version {
	v = v.withLakeIDs(previous.LakeIDs)
	v.BeforeText = previous.BeforeText
	before := previous.fieldsByID()
	for id, f := range v.fieldsByID() {
		old, existed := before[id]
		if !existed || !rowcodec.IsText(f.Type) || !needsFormatting(old.Type) {
			continue
		}
		former := previous
		former.Schema = arrow.NewSchema([]arrow.Field{old}, nil)
		former.Fields = []int32{id}
		extended := map[int32]Version{id: former}
		maps.Copy(extended, v.BeforeText)
		v.BeforeText = extended
	}
	return v.withInitials(previous)
}

// needsFormatting reports whether a type has values that are not strings.
func needsFormatting(t arrow.DataType) bool {
	t = plainType(t)
	return t.ID() != arrow.NULL && !rowcodec.IsText(t)
}

// toText converts the values of a field that was widened to text.
func (g *gatherer) toText(source arrow.Array, to arrow.DataType, m rowcodec.Mapping, indices []int32) arrow.ArrayData {
	via := cmp.Or(m.Via, plainType(source.DataType()))
	m.Via = nil
	values := array.MakeFromData(g.gather(source, via, m, indices))
	texts := array.NewBuilder(memory.DefaultAllocator, to).(array.StringLikeBuilder)
	texts.Reserve(len(indices))
	var text []byte
	for i, at := range indices {
		switch {
		case at == hidden:
			texts.AppendEmptyValue()
		case isNull(values, i):
			texts.AppendNull()
		default:
			text = rowcodec.AppendText(text[:0], values, i)
			g.charge(len(text))
			texts.Append(string(text))
		}
	}
	return texts.NewArray().Data()
}

// convertsAsText reports whether values of one type can have the text of values of another, although no cast leads there. A timestamp
// with a zone would lose it.
func convertsAsText(from, to arrow.DataType) bool {
	isDate := func(t arrow.DataType) bool { return t.ID() == arrow.DATE32 || t.ID() == arrow.DATE64 }
	switch timestamp, isTimestamp := from.(*arrow.TimestampType); {
	case rowcodec.IsText(to), from.ID() == to.ID() && !isTimestamp:
		return false
	case isTimestamp:
		other, staysTimestamp := to.(*arrow.TimestampType)
		return timestamp.TimeZone == "" && (isDate(to) || (staysTimestamp && other.TimeZone != ""))
	case isDate(from):
		return to.ID() == arrow.TIMESTAMP
	}
	return arrowtext.IsNumber(from) && (to.ID() == arrow.BOOL || (arrow.IsInteger(from.ID()) && isDate(to)))
}

// positionsOf fills dst with the indices that select the values which were gathered by others.
func positionsOf(dst, indices []int32) []int32 {
	for i, at := range indices {
		dst[i] = int32(i)
		if at < 0 {
			dst[i] = at
		}
	}
	return dst
}

// reparser returns the conversion of a fraction that no cast keeps exactly: the float nearest to 19.99 is not 19.99, but is written so.
func (g *gatherer) reparser(source arrow.Array, to arrow.DataType) func(dst []byte, at int) bool {
	from := source.DataType()
	betweenFloats := arrow.IsFloating(from.ID()) && arrow.IsFloating(to.ID()) // the same text is then another number
	if !g.retypes || !arrowtext.IsNumber(from) || arrow.IsInteger(from.ID()) || arrow.TypeEqual(from, to) || betweenFloats {
		return func([]byte, int) bool { return false }
	}
	parse := arrowtext.NewFixedParser(to.(arrow.FixedWidthDataType), arrowtext.Style{Decimal: '.', Lossless: true})
	return func(dst []byte, at int) bool {
		value, _, err := parse(nil, arrowtext.Value{Text: string(rowcodec.AppendText(nil, source, at)), Kind: arrowtext.JSON})
		return err == nil && copy(dst, value) == len(dst)
	}
}

var wholeNumber = regexp.MustCompile(`^\s*[+-]?\d+\s*$`)

// WhyRefused returns [ErrOutOfRange] or [ErrBadText] for a text that a type does not take.
func WhyRefused(text string, t arrow.DataType) error {
	if !arrow.IsInteger(t.ID()) {
		text = strings.Replace(text, ".", "", 1)
	}
	if arrowtext.IsNumber(t) && wholeNumber.MatchString(text) {
		return ErrOutOfRange
	}
	return ErrBadText
}

// fromText undoes [gatherer.toText] for a reader that began before the change, and refuses text that toText does not make. For [Retype] it
// takes any spelling of a value.
func (g *gatherer) fromText(source arrow.Array, to arrow.DataType, m rowcodec.Mapping, indices []int32) arrow.ArrayData {
	via := cmp.Or(m.Via, to)
	m.Via = nil
	refuse := func(text string) {
		panic(abort{refused(WhyRefused(text, to), "the text %s does not fit %s", arrowtext.Quote(text), to)})
	}
	b := array.NewBuilder(memory.DefaultAllocator, via)
	parse := arrowtext.NewParser(b, true, arrowtext.Style{Decimal: '.', Lossless: g.retypes})
	value := binaryValues(source)
	present := g.remap(source, indices, func(at int) int { return at })
	for _, at := range present {
		if at < 0 {
			continue
		}
		text := value(int(at))
		g.charge(len(text) + rowcodec.NullBytes(via))
		if err := parse(arrowtext.Value{Text: text, Kind: arrowtext.Untyped}); err != nil {
			refuse(text)
		}
	}
	parsed := b.NewArray()
	var again []byte
	row := 0
	for i, at := range present {
		if at < 0 {
			continue
		}
		again = rowcodec.AppendText(again[:0], parsed, row)
		if parsed.IsNull(row) || (!g.retypes && string(again) != value(int(at))) {
			refuse(value(int(at)))
		}
		present[i] = int32(row)
		row++
	}
	return g.gather(parsed, to, m, present)
}
