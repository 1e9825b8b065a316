package tablefile

import (
	"encoding/binary"
	"math"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/apache/arrow-go/v18/parquet"
	"github.com/apache/arrow-go/v18/parquet/file"
)

// int96Time decodes nanoseconds of the day and a Julian day.
func int96Time(value []byte) time.Time {
	const julianEpoch, secondsPerDay = 2_440_588, 24 * 60 * 60
	nanos, day := int64(binary.LittleEndian.Uint64(value)), int64(int32(binary.LittleEndian.Uint32(value[8:])))
	t := time.Unix((day-julianEpoch)*secondsPerDay, nanos).UTC()
	if day < 0 && !fitsUnit(t, arrow.Microsecond) { // Spark's int64 of microseconds overflowed; overflowing again undoes that
		return time.UnixMicro((day-julianEpoch)*secondsPerDay*1e6 + nanos/1e3).UTC()
	}
	return t
}

func fitsUnit(t time.Time, unit arrow.TimeUnit) bool {
	first, last := time.Unix(0, math.MinInt64), time.Unix(0, math.MaxInt64)
	if unit == arrow.Microsecond {
		first, last = time.UnixMicro(math.MinInt64), time.UnixMicro(math.MaxInt64)
	}
	return !t.Before(first) && !t.After(last) && t.Nanosecond()%int(unit.Multiplier()) == 0
}

// int96Column is what the values of an INT96 column need.
type int96Column struct {
	unit  arrow.TimeUnit
	exact bool // false if no unit holds them all
}

// surveyInt96 reads a column to choose its unit. Microseconds go first: they also hold the year 9999 of a later file.
func surveyInt96(pq *file.Reader, leaf int) (int96Column, error) {
	const step = 4096
	values, definitions, repetitions := make([]parquet.FixedLenByteArray, step), make([]int16, step), make([]int16, step)
	micros, nanos := true, true
	for group := range pq.NumRowGroups() {
		column, err := pq.RowGroup(group).Column(leaf)
		for err == nil && column.HasNext() {
			var n int
			_, n, err = column.(*file.FixedLenByteArrayColumnChunkReader).ReadBatch(step, values, definitions, repetitions)
			for _, value := range values[:n] {
				t := int96Time(value)
				micros, nanos = micros && fitsUnit(t, arrow.Microsecond), nanos && fitsUnit(t, arrow.Nanosecond)
			}
		}
		if err != nil {
			return int96Column{}, err
		}
	}
	if nanos && !micros {
		return int96Column{arrow.Nanosecond, true}, nil
	}
	return int96Column{arrow.Microsecond, micros}, nil
}

// decode returns timestamps in a zone, which is "" or UTC. If no unit holds them, it returns their text, so that the conversion
// to the table's type stops at the row that does not fit.
func (c int96Column) decode(data arrow.ArrayData, zone string) arrow.ArrayData {
	raw := array.NewFixedSizeBinaryData(data)
	times := array.NewTimestampBuilder(memory.DefaultAllocator, &arrow.TimestampType{Unit: c.unit, TimeZone: zone})
	texts := array.NewStringBuilder(memory.DefaultAllocator)
	b, layout := array.Builder(times), time.RFC3339Nano
	if !c.exact {
		b = texts
	}
	if zone == "" {
		layout = "2006-01-02T15:04:05.999999999"
	}
	for i := range raw.Len() {
		switch {
		case raw.IsNull(i):
			b.AppendNull()
		case !c.exact:
			texts.Append(int96Time(raw.Value(i)).Format(layout))
		case c.unit == arrow.Nanosecond:
			times.Append(arrow.Timestamp(int96Time(raw.Value(i)).UnixNano()))
		default:
			times.Append(arrow.Timestamp(int96Time(raw.Value(i)).UnixMicro()))
		}
	}
	return b.NewArray().Data()
}
