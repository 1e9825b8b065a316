package convert

import (
	"encoding/binary"
	"fmt"
	"math"
	"math/big"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
)

// counted has the logical types that are written as a count of their unit.
var counted = map[string]arrow.FixedWidthDataType{
	"org.apache.kafka.connect.data.Date":      arrow.FixedWidthTypes.Date32,
	"org.apache.kafka.connect.data.Time":      arrow.FixedWidthTypes.Time32ms,
	"org.apache.kafka.connect.data.Timestamp": arrow.FixedWidthTypes.Timestamp_ms,
	"io.debezium.time.Date":                   arrow.FixedWidthTypes.Date32,
	"io.debezium.time.Time":                   arrow.FixedWidthTypes.Time32ms,
	"io.debezium.time.MicroTime":              arrow.FixedWidthTypes.Time64us,
	"io.debezium.time.NanoTime":               arrow.FixedWidthTypes.Time64ns,
	"io.debezium.time.Timestamp":              &arrow.TimestampType{Unit: arrow.Millisecond},
	"io.debezium.time.MicroTimestamp":         &arrow.TimestampType{Unit: arrow.Microsecond},
	"io.debezium.time.NanoTimestamp":          &arrow.TimestampType{Unit: arrow.Nanosecond},
	"io.debezium.time.MicroDuration":          arrow.FixedWidthTypes.Duration_us,
	"io.debezium.time.NanoDuration":           arrow.FixedWidthTypes.Duration_ns,
}

const (
	zonedTimestamp    = "io.debezium.time.ZonedTimestamp"
	isoTemporalPrefix = "io.debezium.time.Iso" // of IsoDate, IsoTime and IsoTimestamp
)

// The counts that Debezium sends for PostgreSQL's infinities. They differ between its versions and between units.
const (
	infiniteCount, negativeInfiniteCount = 9223372036825200000, -9223372036832400000 // those of the JDBC driver
	infiniteDays, negativeInfiniteDays   = 2146033979, -2147472691
	olderInfiniteDays                    = -2147472692
)

// infiniteTexts has the sign of the infinities that are sent as text. The dates come from time.precision.mode=isostring.
var infiniteTexts = map[string]int64{
	"infinity": 1, "+292278994-08-16T23:00:00Z": 1, "+5877611-06-21Z": 1, "-5877611-06-21Z": 1,
	"-infinity": -1, "-292275055-05-16T23:00:00Z": -1, "-5877611-06-22Z": -1,
}

func isTemporal(t arrow.DataType) bool {
	return isTimeOfDay(t) || t.ID() == arrow.DATE32 || t.ID() == arrow.TIMESTAMP || t.ID() == arrow.DURATION
}

func isTimeOfDay(t arrow.DataType) bool { return t.ID() == arrow.TIME32 || t.ID() == arrow.TIME64 }

// isCount reports whether written values count the unit of a type. Avro has logical types of its own for some.
func isCount(written, logical arrow.DataType) bool {
	return written.ID() == arrow.INT32 || written.ID() == arrow.INT64 || arrow.TypeEqual(written, logical)
}

// ticksPerDay takes a temporal type.
func ticksPerDay(t arrow.DataType) int64 {
	if withUnit, ok := t.(arrow.TemporalWithUnit); ok {
		return int64(24 * time.Hour / withUnit.TimeUnit().Multiplier())
	}
	return 1
}

// temporalBuilder builds a column of dates, times, timestamps or durations.
type temporalBuilder struct {
	// column gives the type. If it takes no null, it may be part of a primary key, and keeps an infinity as Debezium sent it: release
	// 0.3.0 stored that, and another value would be another key.
	column arrow.Field
	counts array.Builder
	parse  arrowtext.FixedParser // made on demand
}

func newTemporalBuilder(column arrow.Field, length int) *temporalBuilder {
	b := &temporalBuilder{column: column, counts: array.NewInt64Builder(memory.DefaultAllocator)}
	if column.Type.(arrow.FixedWidthDataType).BitWidth() == 32 {
		b.counts = array.NewInt32Builder(memory.DefaultAllocator)
	}
	b.counts.Reserve(length)
	return b
}

func (b *temporalBuilder) finish() arrow.ArrayData {
	return relabel(b.counts.NewArray().Data(), b.column.Type)
}

func (b *temporalBuilder) appendCount(n int64) error {
	t := b.column.Type
	if isTimeOfDay(t) && (n < 0 || n >= ticksPerDay(t)) {
		unit := t.(arrow.TemporalWithUnit).TimeUnit()
		return fmt.Errorf("%d %s is not a time of day; a column of the type duration(%s) can hold it", n, unit, unit)
	}
	if b.column.Nullable {
		n = withInfinities(t, n)
	}
	narrow, isNarrow := b.counts.(*array.Int32Builder)
	switch {
	case !isNarrow:
		b.counts.(*array.Int64Builder).Append(n)
	case n == int64(int32(n)):
		narrow.Append(int32(n))
	default:
		return fmt.Errorf("%d is out of range for %s", n, arrowtext.FormatType(t))
	}
	return nil
}

// withInfinities replaces Debezium's counts for infinity by the type's largest and its negation, as DuckDB has them.
func withInfinities(t arrow.DataType, n int64) int64 {
	switch t := t.(type) {
	case *arrow.Date32Type:
		switch n {
		case infiniteDays, olderInfiniteDays:
			return math.MaxInt32
		case negativeInfiniteDays:
			return -math.MaxInt32
		}
	case *arrow.TimestampType:
		inMillis := t.Unit == arrow.Millisecond
		switch {
		case n == infiniteCount, inMillis && n == infiniteCount/1000:
			return math.MaxInt64
		case n == negativeInfiniteCount, inMillis && n == negativeInfiniteCount/1000, n == math.MinInt64:
			return -math.MaxInt64
		}
	}
	return n
}

// hasRawInfinity reports whether a column that takes no null has one of Debezium's counts for infinity.
func hasRawInfinity(rows arrow.RecordBatch) bool {
	for i, column := range rows.Columns() {
		if rows.Schema().Field(i).Nullable {
			continue
		}
		isRaw := func(n int64) bool { return withInfinities(column.DataType(), n) != n }
		found := false
		switch values := column.(type) {
		case *array.Date32:
			found = slices.ContainsFunc(values.Date32Values(), func(n arrow.Date32) bool { return isRaw(int64(n)) })
		case *array.Timestamp:
			found = slices.ContainsFunc(values.TimestampValues(), func(n arrow.Timestamp) bool { return isRaw(int64(n)) })
		}
		if found {
			return true
		}
	}
	return false
}

// appendText appends a value in ISO 8601, or an infinity.
func (b *temporalBuilder) appendText(text string) error {
	t := b.column.Type
	switch sign := infiniteTexts[text]; {
	case sign != 0 && t.ID() == arrow.DATE32:
		return b.appendCount(sign * math.MaxInt32)
	case sign > 0 && t.ID() == arrow.TIMESTAMP:
		return b.appendCount(infiniteCount)
	case sign < 0 && t.ID() == arrow.TIMESTAMP:
		return b.appendCount(negativeInfiniteCount)
	}
	ordinary, days := text, int64(0)
	if t.ID() == arrow.DATE32 || t.ID() == arrow.TIMESTAMP {
		ordinary, days = withOrdinaryYear(text)
	}
	if t.ID() != arrow.TIMESTAMP {
		ordinary = strings.TrimSuffix(ordinary, "Z") // isostring ends dates and times with it too
	}
	if b.parse == nil {
		b.parse = arrowtext.NewFixedParser(t.(arrow.FixedWidthDataType), arrowtext.Style{Decimal: '.'})
	}
	var buffer [8]byte
	stored, null, err := b.parse(buffer[:0], arrowtext.Value{Text: ordinary, Kind: arrowtext.String})
	if err != nil && days == 0 {
		return err
	}
	if err != nil || null {
		return fmt.Errorf("%s is not a valid %s", arrowtext.Quote(text), arrowtext.FormatType(t))
	}
	n := int64(int32(binary.LittleEndian.Uint32(stored)))
	if len(stored) == 8 {
		n = int64(binary.LittleEndian.Uint64(stored))
	}
	if days == 0 {
		return b.appendCount(n)
	}
	moved := new(big.Int).Mul(big.NewInt(days), big.NewInt(ticksPerDay(t)))
	moved.Add(moved, big.NewInt(n))
	if !moved.IsInt64() {
		return fmt.Errorf("%s is out of range for %s; a string column can hold it", arrowtext.Quote(text), arrowtext.FormatType(t))
	}
	return b.appendCount(moved.Int64())
}

// withOrdinaryYear replaces a year that has a sign, as Java writes those before 0 and after 9999, by one with the same calendar. It
// returns the days to add to the result.
func withOrdinaryYear(text string) (string, int64) {
	const cycleYears, cycleDays = 400, 146097
	if text == "" || (text[0] != '+' && text[0] != '-') {
		return text, 0
	}
	digits, rest, _ := strings.Cut(text[1:], "-")
	year, err := strconv.ParseInt(text[:1]+digits, 10, 32)
	if err != nil {
		return text, 0
	}
	ordinary := 2000 + year%cycleYears
	return fmt.Sprintf("%d-%s", ordinary, rest), (year - ordinary) / cycleYears * cycleDays
}

// temporalCounts gives counts their logical type. A time becomes a duration if its column is one, since MySQL's go up to 838 hours.
func temporalCounts(data arrow.ArrayData, logical arrow.DataType, column arrow.Field) (arrow.ArrayData, error) {
	if isTimeOfDay(logical) && column.Type.ID() == arrow.DURATION {
		logical = &arrow.DurationType{Unit: logical.(arrow.TemporalWithUnit).TimeUnit()}
	}
	column.Type = logical
	b := newTemporalBuilder(column, data.Len())
	values := array.MakeFromData(data)
	narrow := data.DataType().(arrow.FixedWidthDataType).BitWidth() == 32
	for i := range data.Len() {
		var err error
		switch {
		case values.IsNull(i):
			b.counts.AppendNull()
		case narrow:
			err = b.appendCount(int64(arrow.GetValues[int32](data, 1)[i]))
		default:
			err = b.appendCount(arrow.GetValues[int64](data, 1)[i])
		}
		if err != nil {
			return nil, err
		}
	}
	return b.finish(), nil
}

// zonedTimestamps reads microseconds, unless the column has nanoseconds.
func zonedTimestamps(texts *array.String, column arrow.Field) (arrow.ArrayData, error) {
	have, isTimestamp := column.Type.(*arrow.TimestampType)
	column.Type = arrow.FixedWidthTypes.Timestamp_us
	if isTimestamp && have.Unit == arrow.Nanosecond {
		column.Type = arrow.FixedWidthTypes.Timestamp_ns
	}
	return temporalTexts(texts, column)
}

func temporalTexts(texts *array.String, column arrow.Field) (arrow.ArrayData, error) {
	return buildTemporals(texts, column, (*temporalBuilder).appendText)
}

// untypedTemporals takes a JSON number as a count of the column's unit, and a JSON string as text.
func untypedTemporals(values *array.String, column arrow.Field) (arrow.ArrayData, error) {
	return buildTemporals(values, column, func(b *temporalBuilder, value string) error {
		if text, quoted := unquote(value); quoted {
			return b.appendText(text)
		}
		n, err := strconv.ParseInt(value, 10, 64)
		if err != nil {
			return fmt.Errorf("%s is not a valid %s", arrowtext.Quote(value), arrowtext.FormatType(column.Type))
		}
		return b.appendCount(n)
	})
}

func buildTemporals(texts *array.String, column arrow.Field, add func(*temporalBuilder, string) error) (arrow.ArrayData, error) {
	b := newTemporalBuilder(column, texts.Len())
	for i := range texts.Len() {
		if texts.IsNull(i) {
			b.counts.AppendNull()
		} else if err := add(b, texts.Value(i)); err != nil {
			return nil, err
		}
	}
	return b.finish(), nil
}
