package pgtypes

import (
	"bytes"
	"encoding/binary"
	"math"
	"strconv"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
)

const (
	secondsPerDay   = 24 * 60 * 60
	microsPerSecond = 1_000_000
	// epochDays is 2000-01-01, from which the binary format counts.
	epochDays   = 10957
	epochMicros = epochDays * secondsPerDay * microsPerSecond
)

var (
	errTimeRange   = errorf("22008", "a date or time is out of PostgreSQL's range; cast it to varchar")
	errNanoseconds = errorf("22008", "PostgreSQL's interval cannot hold nanoseconds; read the column over Flight")
)

// toMicros converts a count of units exactly.
func toMicros(count int64, unit arrow.TimeUnit) (int64, error) {
	if unit == arrow.Nanosecond {
		if count%1000 != 0 {
			return 0, errNanoseconds
		}
		return count / 1000, nil
	}
	factor := int64(unit.Multiplier() / time.Microsecond)
	if factor > 1 && (count > math.MaxInt64/factor || count < math.MinInt64/factor) {
		return 0, errTimeRange
	}
	return count * factor, nil
}

// appendInfinity writes the largest number of a size in bytes, or the smallest.
func appendInfinity(dst []byte, isNegative bool, size int, f Format) []byte {
	switch {
	case f.Binary && isNegative:
		return append(dst, "\x80\x00\x00\x00\x00\x00\x00\x00"[:size]...)
	case f.Binary:
		return append(dst, "\x7f\xff\xff\xff\xff\xff\xff\xff"[:size]...)
	case isNegative:
		return append(dst, "-infinity"...)
	}
	return append(dst, "infinity"...)
}

// date takes the largest count and its negation for infinity, as DuckDB does.
func date(column arrow.Array, f Format) appender {
	value := integers(column)
	perDay := int64(1)
	if column.DataType().ID() == arrow.DATE64 {
		perDay = secondsPerDay * 1000
	}
	return func(dst []byte, row int) ([]byte, error) {
		days := value(row) / perDay
		switch {
		case days == math.MaxInt32 || days == -math.MaxInt32:
			return appendInfinity(dst, days < 0, 4, f), nil
		case days > math.MaxInt32 || days-epochDays <= math.MinInt32:
			return dst, errTimeRange
		case f.Binary:
			return binary.BigEndian.AppendUint32(dst, uint32(days-epochDays)), nil
		}
		dst, era := appendDate(dst, time.Unix(days*secondsPerDay, 0).UTC())
		return append(dst, era...), nil
	}
}

// appendDate returns the era too, which ends the text of a date or timestamp.
func appendDate(dst []byte, t time.Time) (_ []byte, era string) {
	year, month, day := t.Date()
	if year < 1 {
		year = 1 - year
		era = " BC"
	}
	dst = appendPair(dst, uint64(year/100))
	dst = appendPair(dst, uint64(year%100))
	dst = appendPair(append(dst, '-'), uint64(month))
	return appendPair(append(dst, '-'), uint64(day)), era
}

// appendPair writes at least two digits.
func appendPair(dst []byte, n uint64) []byte {
	if n >= 100 {
		return strconv.AppendUint(dst, n, 10)
	}
	return append(dst, byte('0'+n/10), byte('0'+n%10))
}

func appendClock(dst []byte, micros uint64) []byte {
	seconds, fraction := micros/microsPerSecond, micros%microsPerSecond
	dst = appendPair(dst, seconds/3600)
	dst = appendPair(append(dst, ':'), seconds/60%60)
	dst = appendPair(append(dst, ':'), seconds%60)
	if fraction == 0 {
		return dst
	}
	point := len(dst)
	dst = strconv.AppendUint(dst, microsPerSecond+fraction, 10)
	dst[point] = '.'
	return bytes.TrimRight(dst, "0")
}

func timeOfDay(column arrow.Array, f Format) appender {
	value := integers(column)
	unit := column.DataType().(arrow.TemporalWithUnit).TimeUnit()
	return func(dst []byte, row int) ([]byte, error) {
		micros, err := toMicros(value(row), unit)
		if err != nil || micros < 0 || micros > secondsPerDay*microsPerSecond {
			return dst, errTimeRange
		}
		if f.Binary {
			return binary.BigEndian.AppendUint64(dst, uint64(micros)), nil
		}
		return appendClock(dst, uint64(micros)), nil
	}
}

func timestamp(column *array.Timestamp, f Format) appender {
	kind := column.DataType().(*arrow.TimestampType)
	zone := time.UTC
	if kind.TimeZone != "" {
		zone = f.Zone
	}
	return func(dst []byte, row int) ([]byte, error) {
		count := int64(column.Value(row))
		if count == math.MaxInt64 || count == -math.MaxInt64 {
			return appendInfinity(dst, count < 0, 8, f), nil
		}
		micros, err := toMicros(count, kind.Unit)
		if err != nil || micros <= math.MinInt64+epochMicros {
			return dst, errTimeRange
		}
		if f.Binary {
			return binary.BigEndian.AppendUint64(dst, uint64(micros-epochMicros)), nil
		}
		t := time.UnixMicro(micros).In(zone)
		dst, era := appendDate(dst, t)
		hour, minute, second := t.Clock()
		dst = appendClock(append(dst, ' '), uint64((hour*3600+minute*60+second)*microsPerSecond+t.Nanosecond()/1000))
		if kind.TimeZone != "" {
			_, offset := t.Zone()
			dst = appendOffset(dst, offset)
		}
		return append(dst, era...), nil
	}
}

func appendOffset(dst []byte, seconds int) []byte {
	sign := byte('+')
	if seconds < 0 {
		sign = '-'
		seconds = -seconds
	}
	dst = appendPair(append(dst, sign), uint64(seconds/3600))
	if seconds%3600 != 0 {
		dst = appendPair(append(dst, ':'), uint64(seconds/60%60))
	}
	if seconds%60 != 0 {
		dst = appendPair(append(dst, ':'), uint64(seconds%60))
	}
	return dst
}

func interval(column arrow.Array, f Format) appender {
	return func(dst []byte, row int) (_ []byte, err error) {
		var months, days int32
		var micros int64
		switch a := column.(type) {
		case *array.Duration:
			micros, err = toMicros(int64(a.Value(row)), a.DataType().(*arrow.DurationType).Unit)
		case *array.MonthInterval:
			months = int32(a.Value(row))
		case *array.DayTimeInterval:
			days = a.Value(row).Days
			micros = int64(a.Value(row).Milliseconds) * 1000
		case *array.MonthDayNanoInterval:
			months = a.Value(row).Months
			days = a.Value(row).Days
			micros, err = toMicros(a.Value(row).Nanoseconds, arrow.Nanosecond)
		}
		if !f.Binary {
			return appendInterval(dst, months, days, micros), err
		}
		dst = binary.BigEndian.AppendUint64(dst, uint64(micros))
		dst = binary.BigEndian.AppendUint32(dst, uint32(days))
		return binary.BigEndian.AppendUint32(dst, uint32(months)), err
	}
}

// appendInterval writes the IntervalStyle postgres, in which a positive part after a negative one has a sign.
func appendInterval(dst []byte, months, days int32, micros int64) []byte {
	start := len(dst)
	afterNegative := false
	begin := func(isNegative bool) {
		if len(dst) > start {
			dst = append(dst, ' ')
		}
		if afterNegative && !isNegative {
			dst = append(dst, '+')
		}
		afterNegative = isNegative
	}
	units := [...]string{" year", " mon", " day"}
	for i, n := range [...]int32{months / 12, months % 12, days} {
		if n == 0 {
			continue
		}
		begin(n < 0)
		dst = append(strconv.AppendInt(dst, int64(n), 10), units[i]...)
		if n != 1 {
			dst = append(dst, 's')
		}
	}
	if micros == 0 && len(dst) > start {
		return dst
	}
	begin(micros < 0)
	if micros < 0 {
		return appendClock(append(dst, '-'), -uint64(micros))
	}
	return appendClock(dst, uint64(micros))
}
