package rowcodec

import (
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"
)

func littleEndian(n int64, width int) []byte {
	low := binary.LittleEndian.AppendUint64(nil, uint64(n))
	return binary.LittleEndian.AppendUint64(low, uint64(n>>63))[:width]
}

func TestThePackedFormStaysAsItIsStored(t *testing.T) {
	for want, value := range map[string][]byte{
		"00":                              nil,
		"01":                              {},
		"036162":                          []byte("ab"),
		"80":                              littleEndian(-32, 8),
		"ff":                              littleEndian(95, 8),
		"6060":                            littleEndian(96, 8),
		"7fff":                            littleEndian(8191, 8),
		"4a0020":                          littleEndian(8192, 8),
		"49df":                            littleEndian(-33, 8),
		"428000":                          littleEndian(128, 4),
		"51ff":                            littleEndian(-1, 16),
		"090000000000000080":              littleEndian(math.MinInt64, 8),
		"4040" + strings.Repeat("00", 63): make([]byte, 63),
	} {
		row := AppendCell(nil, value)
		packed := AppendPacked(nil, row)
		require.Equal(t, want, fmt.Sprintf("%x", packed))
		require.Equal(t, row, AppendUnpacked(nil, packed))
	}
}

func TestUnpackingRestoresEveryRow(t *testing.T) {
	source := rand.NewChaCha8([32]byte{})
	random := rand.New(source)
	for range 20_000 {
		var row []byte
		for range 1 + random.IntN(8) {
			value := littleEndian(int64(random.Uint64())>>random.IntN(64), 1<<random.IntN(5))
			switch random.IntN(6) {
			case 0:
				value = nil
			case 1:
				value = make([]byte, random.IntN(300))
				_, _ = source.Read(value) // it never fails
			case 2:
				value[random.IntN(len(value))] ^= 0x80
			}
			row = AppendCell(row, value)
		}
		packed := AppendPacked(nil, row)
		require.Equal(t, row, AppendUnpacked(nil, packed))

		value, rest := NextCell(row)
		b := newBuilder(arrow.BinaryTypes.Binary, 1)
		if len(value) > 0 && random.IntN(2) == 0 {
			b = newBuilder(&arrow.FixedSizeBinaryType{ByteWidth: len(value)}, 1)
		}
		require.Equal(t, skipPacked(packed, 1), b.appendPacked(packed))
		require.Equal(t, string(value), string(b.values))
		require.Equal(t, rest, AppendUnpacked([]byte{}, skipPacked(packed, 1)))
	}
}
