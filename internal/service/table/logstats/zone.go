package logstats

import (
	"encoding/binary"
	"math"
	"math/big"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
)

// A zone is encoded as:
//
//	uint16   the id of the schema version that was the newest when it was made
//	for each of the first maxFields columns and struct fields of that version:
//	  byte   flags
//	  cell   the minimum, as in package rowcodec: null, or a tag and a value
//	  cell   the maximum
const maxFields = 128

const (
	noNulls = 1
	allNull = 2
	noNaNs  = 4
)

// field is a column or a field of a struct.
type field struct {
	id       int32
	path     []string
	dataType arrow.DataType
}

// fieldsOf returns the columns, then the fields of their structs, and so on.
func fieldsOf(v arrowcast.Version) (fields []field) {
	for i, f := range v.Schema.Fields() {
		fields = append(fields, field{v.Fields[i], []string{f.Name}, f.Type})
	}
	for i := 0; i < len(fields); i++ {
		parent := fields[i]
		if t, isStruct := parent.dataType.(*arrow.StructType); isStruct {
			for n, id := range v.Nested[parent.id] {
				fields = append(fields, field{id, append(slices.Clone(parent.path), t.Field(n).Name), t.Field(n).Type})
			}
		}
	}
	return fields
}

// zoneBuilder summarises the rows of a zone.
type zoneBuilder struct {
	schemaID  int16
	fields    []field
	summaries []filter.Summary
}

// zoneFields returns the fields that have statistics.
func zoneFields(v arrowcast.Version) []field {
	fields := fieldsOf(v)
	return fields[:min(len(fields), maxFields)]
}

// zoneEnd returns the offset after the zone that has an offset.
func zoneEnd(offset int64) int64 { return offset - offset%ZoneRows + ZoneRows }

func newZoneBuilder(v arrowcast.Version) *zoneBuilder {
	fields := zoneFields(v)
	return &zoneBuilder{v.ID, fields, make([]filter.Summary, len(fields))}
}

// add takes the rows [from, to) into account.
func (b *zoneBuilder) add(rows arrow.RecordBatch, from, to int64) {
	for i, f := range b.fields {
		b.summaries[i].AddRange(rows, f.path, int(from), int(to))
	}
}

// merge takes the nth zone of an offered batch into account.
func (b *zoneBuilder) merge(offered []filter.Summary, nth int64) {
	offered = offered[int(nth)*len(b.fields):]
	for i := range b.summaries {
		b.summaries[i].Merge(offered[i])
	}
}

// finish returns the encoded zone and starts the next.
func (b *zoneBuilder) finish() []byte {
	zone := binary.LittleEndian.AppendUint16(make([]byte, 0, 512), uint16(b.schemaID))
	for i := range b.summaries {
		s := b.summaries[i].Stats()
		zone = append(zone, flag(s.NoNulls, noNulls)|flag(s.AllNull, allNull)|flag(s.NoNaNs, noNaNs))
		zone = rowcodec.AppendCell(zone, encodeBound(s.Min))
		zone = rowcodec.AppendCell(zone, encodeBound(s.Max))
	}
	clear(b.summaries)
	return slices.Clone(zone)
}

func flag(set bool, bit byte) byte {
	if set {
		return bit
	}
	return 0
}

func encodeBound(bound any) []byte {
	switch v := bound.(type) {
	case int64:
		return binary.AppendVarint([]byte{'i'}, v)
	case uint64:
		return binary.AppendUvarint([]byte{'u'}, v)
	case float64:
		return binary.LittleEndian.AppendUint64([]byte{'f'}, math.Float64bits(v))
	case string:
		return append([]byte{'s'}, v...)
	case *big.Int:
		return v.Append([]byte{'d'}, 16)
	}
	return nil
}

func decodeBound(encoded []byte) any {
	if encoded == nil {
		return nil
	}
	switch value := encoded[1:]; encoded[0] {
	case 'i':
		v, _ := binary.Varint(value)
		return v
	case 'u':
		v, _ := binary.Uvarint(value)
		return v
	case 'f':
		return math.Float64frombits(binary.LittleEndian.Uint64(value))
	case 'd':
		v, _ := new(big.Int).SetString(string(value), 16)
		return v
	default:
		return value
	}
}

func schemaIDOf(zone []byte) int16 { return int16(binary.LittleEndian.Uint16(zone)) }

// statsAt returns the statistics of the field at a position.
func statsAt(zone []byte, position int, t arrow.DataType) filter.Stats {
	rest := zone[2:]
	for ; len(rest) > 0; position-- {
		flags := rest[0]
		low, afterLow := rowcodec.NextCell(rest[1:])
		high, afterHigh := rowcodec.NextCell(afterLow)
		if position == 0 {
			return filter.Stats{
				Type: t, Min: decodeBound(low), Max: decodeBound(high),
				NoNulls: flags&noNulls != 0, AllNull: flags&allNull != 0, NoNaNs: flags&noNaNs != 0,
			}
		}
		rest = afterHigh
	}
	return filter.Stats{}
}
