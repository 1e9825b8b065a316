package laketypes

import (
	"encoding/binary"
	"math"
	"math/big"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
)

// Bounds returns bounds of a field's original values, given Iceberg's bounds of the stored ones. They are a bool, int64,
// uint64, float64, []byte or unscaled *big.Int of type t, or nil if unknown. The field must not be in a list or map.
func (m *Mapping) Bounds(id int32, lower, upper []byte) (t arrow.DataType, low, high any) {
	n := find(m.visible, id)
	if n == nil || lower == nil || upper == nil {
		return nil, nil, nil
	}
	switch kind := n.original.ID(); {
	case kind == arrow.BOOL && len(lower) == 1 && len(upper) == 1:
		return n.original, lower[0] != 0, upper[0] != 0
	case arrow.IsBaseBinary(kind) || kind == arrow.FIXED_SIZE_BINARY:
		return n.original, lower, upper
	case kind == arrow.UINT64:
		return n.original, bigEndian(lower).Uint64(), bigEndian(upper).Uint64()
	case n.stored.Type.ID() == arrow.DECIMAL128:
		return n.stored.Type, bigEndian(lower), bigEndian(upper)
	case arrow.IsDecimal(kind) || len(lower) != len(upper) || (len(lower) != 4 && len(lower) != 8):
		return nil, nil, nil
	case arrow.IsFloating(kind):
		return n.original, float(lower), float(upper)
	case arrow.IsUnsignedInteger(kind):
		return n.original, uint64(integer(lower)), uint64(integer(upper))
	case arrow.IsSignedInteger(kind) || kind == arrow.DURATION:
		return n.original, integer(lower), integer(upper)
	case n.countsTime && n.rule.rounds:
		return arrow.FixedWidthTypes.Time64us, integer(lower), integer(upper) + 1
	case n.countsTime:
		return arrow.FixedWidthTypes.Time64us, integer(lower), integer(upper)
	case n.rule.rounds:
		return n.stored.Type, integer(lower), integer(upper) + 1
	case kind == arrow.TIMESTAMP || kind == arrow.DATE32 || kind == arrow.TIME32 || kind == arrow.TIME64:
		return n.stored.Type, integer(lower), integer(upper)
	}
	return nil, nil, nil
}

func find(nodes []*node, id int32) *node {
	for _, n := range nodes {
		if n.id == id {
			return n
		}
		if found := find(n.children, id); found != nil {
			return found
		}
	}
	return nil
}

// integer and float go by the length, because a file may be older than a promotion of its column.
func integer(b []byte) int64 {
	if len(b) == 4 {
		return int64(int32(binary.LittleEndian.Uint32(b)))
	}
	return int64(binary.LittleEndian.Uint64(b))
}

func float(b []byte) float64 {
	if len(b) == 4 {
		return float64(math.Float32frombits(binary.LittleEndian.Uint32(b)))
	}
	return math.Float64frombits(binary.LittleEndian.Uint64(b))
}

// bigEndian reads a two's complement integer.
func bigEndian(b []byte) *big.Int {
	x := new(big.Int).SetBytes(b)
	if len(b) > 0 && b[0] >= 0x80 {
		x.Sub(x, new(big.Int).Lsh(big.NewInt(1), uint(8*len(b))))
	}
	return x
}

// ShortestDecimal returns a big-endian two's complement integer without redundant leading bytes, as Iceberg stores it.
func ShortestDecimal(b []byte) []byte {
	for len(b) > 1 && ((b[0] == 0 && b[1] < 0x80) || (b[0] == 0xff && b[1] >= 0x80)) {
		b = b[1:]
	}
	return slices.Clone(b)
}
