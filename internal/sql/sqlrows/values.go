package sqlrows

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
	"github.com/tidemark-io/tidemark/internal/format/postgres/pgvalue"
)

// Parser appends the cell of package rowcodec for a text in UTF-8. After an error the result is undefined. It is for one goroutine.
type Parser func(row, text []byte) ([]byte, error)

var (
	errValue = errors.New("invalid value")
	lossless = arrowtext.Style{Decimal: '.', Lossless: true}
)

// space is what PostgreSQL ignores around a value that is not text.
const space = " \t\n\r\v\f"

// NewParser takes a column whose extension type is marked, and the zone of the times that have no offset.
func NewParser(column arrow.Field, zone *time.Location) Parser {
	switch t := column.Type.(type) {
	case *arrow.StringType, *arrow.LargeStringType:
		return textParser(pgtypes.Of(column).OID == pgtype.JSONOID)
	case *arrow.BinaryType, *arrow.LargeBinaryType, *arrow.FixedSizeBinaryType:
		return bytesParser(column)
	case *arrow.BooleanType:
		return trimmed(parseBool)
	case *arrow.Float32Type:
		return trimmed(floatParser(32))
	case *arrow.Float64Type:
		return trimmed(floatParser(64))
	case *arrow.TimestampType:
		return trimmed(withSpecialDates(asPrintedOr(t, withLoneDigits(timestampParser(t, zone))), "1970-01-01 00:00:00Z"))
	case *arrow.Date32Type, *arrow.Date64Type:
		return trimmed(withSpecialDates(asPrintedOr(t, fixedParser(t, lossless, isUnambiguous)), "1970-01-01"))
	case *arrow.Time32Type, *arrow.Time64Type:
		return trimmed(withLoneDigits(fixedParser(t, lossless, isTimeOfDay)))
	case *arrow.MonthDayNanoIntervalType:
		return trimmed(appendInterval)
	case *arrow.DurationType:
		return trimmed(durationParser(t))
	case arrow.DecimalType, *arrow.Float16Type:
		return trimmed(withRounding(column, asPrintedOr(t, fixedParser(t, arrowtext.Style{Decimal: '.'}, isNumber))))
	case *arrow.ListType, *arrow.LargeListType, *arrow.FixedSizeListType:
		return trimmed(arrayParser(column, zone))
	}
	if arrow.IsInteger(column.Type.ID()) {
		return trimmed(integerParser(column.Type))
	}
	return jsonParser(column.Type)
}

func trimmed(parse Parser) Parser {
	return func(row, text []byte) ([]byte, error) {
		if len(text) > 0 && (text[0] <= ' ' || text[len(text)-1] <= ' ') {
			text = bytes.Trim(text, space)
		}
		if len(text) == 0 {
			return nil, errValue
		}
		return parse(row, text)
	}
}

func hasOnly(characters string) func([]byte) bool {
	return func(text []byte) bool { return len(bytes.TrimLeft(text, characters)) == 0 }
}

// isNumber excludes what package arrowtext takes from spreadsheets, such as separators of thousands.
func isNumber(text []byte) bool {
	return hasOnly("0123456789+-.eE")(text) && text[len(text)-1] != '-'
}

// asPrintedOr first tries the form in which PostgreSQL prints a value, which is the fastest to read and includes infinity.
func asPrintedOr(t arrow.DataType, other Parser) Parser {
	printed, exists := pgvalue.OfArrow(t)
	if !exists {
		return other
	}
	first, second := Parser(printed.AppendCell), other
	return func(row, text []byte) ([]byte, error) {
		if longer, err := first(row, text); err == nil {
			return longer, nil
		}
		first, second = second, first // the next value is likely to have the same form
		return first(row, text)
	}
}

func fixedParser(t arrow.DataType, style arrowtext.Style, isAllowed func([]byte) bool) Parser {
	parse := arrowtext.NewFixedParser(t.(arrow.FixedWidthDataType), style)
	var buffer [32]byte
	return func(row, text []byte) ([]byte, error) {
		if !isAllowed(text) {
			return nil, errValue
		}
		value, isNull, err := parse(buffer[:0], arrowtext.Value{Kind: arrowtext.Untyped, Text: string(text)})
		if err != nil || isNull {
			return nil, errValue
		}
		return rowcodec.AppendCell(row, value), nil
	}
}

func textParser(isJSON bool) Parser {
	return func(row, text []byte) ([]byte, error) {
		if isJSON && !json.Valid(text) {
			return nil, errValue
		}
		return rowcodec.AppendCell(row, text), nil
	}
}

func bytesParser(column arrow.Field) Parser {
	isUUID := pgtypes.Of(column).OID == pgtype.UUIDOID
	return func(row, text []byte) ([]byte, error) {
		if isUUID && bytes.HasPrefix(text, []byte("{")) && bytes.HasSuffix(text, []byte("}")) {
			text = text[1 : len(text)-1]
		}
		value, isValid := pgtypes.ParseBytes(column, string(text))
		if !isValid {
			return nil, errValue
		}
		if value == nil { // which would be a null
			value = []byte{}
		}
		return rowcodec.AppendCell(row, value), nil
	}
}

func appendBits(row []byte, bits uint64, width int) []byte {
	var value [8]byte
	binary.LittleEndian.PutUint64(value[:], bits)
	return rowcodec.AppendCell(row, value[:width/8])
}

func parseBool(row, text []byte) ([]byte, error) {
	switch strings.ToLower(string(text)) {
	case "t", "true", "y", "yes", "on", "1":
		return appendBits(row, 1, 8), nil
	case "f", "false", "n", "no", "off", "0":
		return appendBits(row, 0, 8), nil
	}
	return nil, errValue
}

func integerParser(t arrow.DataType) Parser {
	width := t.(arrow.FixedWidthDataType).BitWidth()
	if arrow.IsUnsignedInteger(t.ID()) {
		return func(row, text []byte) ([]byte, error) {
			n, err := strconv.ParseUint(string(text), 10, width)
			return appendBits(row, n, width), err
		}
	}
	return func(row, text []byte) ([]byte, error) {
		n, err := strconv.ParseInt(string(text), 10, width)
		return appendBits(row, uint64(n), width), err
	}
}

func floatParser(width int) Parser {
	return func(row, text []byte) ([]byte, error) {
		if bytes.IndexByte(text, '_') >= 0 { // which only Go allows
			return nil, errValue
		}
		f, err := strconv.ParseFloat(string(text), width)
		if f == 0 {
			if rest := bytes.TrimLeft(text, "+-0."); len(rest) > 0 && rest[0] != 'e' && rest[0] != 'E' {
				return nil, errValue // too small for the type
			}
		}
		if width == 32 {
			return appendBits(row, uint64(math.Float32bits(float32(f))), width), err
		}
		return appendBits(row, math.Float64bits(f), width), err
	}
}

// jsonParser is for the types that PostgreSQL lacks, which results have as JSON too.
func jsonParser(t arrow.DataType) Parser {
	builder := array.NewBuilder(memory.NewGoAllocator(), t)
	parse := arrowtext.NewParser(builder, false, lossless)
	return func(row, text []byte) ([]byte, error) {
		err := parse(arrowtext.Value{Kind: arrowtext.Untyped, Text: string(text)})
		one := builder.NewArray()
		if err != nil || one.Len() != 1 {
			return nil, errValue
		}
		return rowcodec.AppendCell(row, rowcodec.Values(one)(0)), nil
	}
}
