package pgvalue

import (
	"encoding/hex"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow/decimal128"
)

// KeyText returns a text that PostgreSQL reads as the value of a cell. The type must not be an array.
func (t Type) KeyText(value []byte) string {
	switch t.Kind {
	case Bool:
		return strconv.FormatBool(value[0] == 1)[:1]
	case Int16:
		return strconv.Itoa(int(int16(le.Uint16(value))))
	case Int32:
		return strconv.Itoa(int(int32(le.Uint32(value))))
	case Int64:
		return strconv.FormatInt(int64(le.Uint64(value)), 10)
	case Float32:
		return strconv.FormatFloat(float64(math.Float32frombits(le.Uint32(value))), 'f', -1, 32)
	case Float64:
		return strconv.FormatFloat(math.Float64frombits(le.Uint64(value)), 'f', -1, 64)
	case Decimal:
		return decimalText(decimal128.New(int64(le.Uint64(value[8:])), le.Uint64(value)), int(t.Scale))
	case Binary:
		return `\x` + hex.EncodeToString(value)
	case Date:
		days := int64(int32(le.Uint32(value)))
		return instantText(days, math.MaxInt32, time.Unix(days*secondsPerDay, 0), "")
	case Time:
		return time.UnixMicro(int64(le.Uint64(value))).UTC().Format("15:04:05.999999")
	case Timestamp, TimestampTZ:
		micros := int64(le.Uint64(value))
		layout := " 15:04:05.999999"
		if t.Kind == TimestampTZ {
			layout += "-07"
		}
		return instantText(micros, math.MaxInt64, time.UnixMicro(micros), layout)
	}
	return string(value)
}

func decimalText(n decimal128.Num, scale int) string {
	text := n.Abs().BigInt().String()
	text = strings.Repeat("0", max(scale+1-len(text), 0)) + text
	if scale > 0 {
		text = text[:len(text)-scale] + "." + text[len(text)-scale:]
	}
	if n.Sign() < 0 {
		return "-" + text
	}
	return text
}

func instantText(stored, infinity int64, at time.Time, clockLayout string) string {
	switch stored {
	case infinity:
		return "infinity"
	case -infinity:
		return "-infinity"
	}
	at = at.UTC()
	year, era := at.Year(), ""
	if year < 1 {
		year, era = 1-year, " BC"
	}
	return fmt.Sprintf("%04d-%02d-%02d%s%s", year, at.Month(), at.Day(), at.Format(clockLayout), era)
}
