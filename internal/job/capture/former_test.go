package capture

import (
	"encoding/binary"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"
)

func TestADeletedRowsValueIsRetypedOnlyIfNothingIsLost(t *testing.T) {
	text, instant := arrow.BinaryTypes.String, arrow.FixedWidthTypes.Timestamp_us
	value, fits := retype([]byte("2013-01-01T13:00:00Z"), text, instant)
	require.True(t, fits)
	require.EqualValues(t, time.Date(2013, 1, 1, 13, 0, 0, 0, time.UTC).UnixMicro(), binary.LittleEndian.Uint64(value))

	for _, lossy := range []string{"soon", "", "2013-01-01T13:00:00", "2013-01-01T13:00:00.123456789Z"} {
		value, fits = retype([]byte(lossy), text, instant)
		require.False(t, fits, lossy)
		require.Nil(t, value)
	}
}
