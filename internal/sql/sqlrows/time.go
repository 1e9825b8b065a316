package sqlrows

import (
	"bytes"
	"encoding/binary"
	"math"
	"regexp"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
)

// isISO excludes the dates and zones whose meaning depends on PostgreSQL's settings.
func isISO(text []byte) bool {
	rest := bytes.TrimLeft(text, "0123456789+-:. T")
	isKnownZone := len(rest) == 0 || string(rest) == "Z" || string(rest) == "UTC"
	return isKnownZone && bytes.IndexByte(text, '-') == 4 && string(text[:4]) != "0000"
}

func timestampParser(t *arrow.TimestampType, zone *time.Location) Parser {
	if t.TimeZone == "" {
		return fixedParser(t, lossless, isISO)
	}
	parse := fixedParser(&arrow.TimestampType{Unit: t.Unit, TimeZone: zone.String()}, lossless, isISO)
	return func(row, text []byte) ([]byte, error) {
		if longer, err := parse(row, text); err == nil {
			return longer, nil
		}
		if local, named, found := cutZoneName(text); found {
			return fixedParser(&arrow.TimestampType{Unit: t.Unit, TimeZone: named}, lossless, isISO)(row, local)
		}
		instant, err := time.Parse("2006-01-02 15:04:05-07:00:00", string(text)) // many zones once had an offset with seconds
		if err != nil {
			return nil, err
		}
		return parse(row, instant.UTC().AppendFormat(nil, time.RFC3339Nano))
	}
}

// cutZoneName divides a time that ends with a zone such as Europe/Berlin. The abbreviations depend on PostgreSQL's settings.
func cutZoneName(text []byte) (local []byte, zone string, found bool) {
	local, name, _ := bytes.CutLast(text, []byte(" "))
	zone = string(name)
	if !strings.Contains(zone, "/") && zone != "GMT" {
		return nil, "", false
	}
	_, err := time.LoadLocation(zone)
	return local, zone, err == nil && localTime.Match(local)
}

var localTime = regexp.MustCompile(`^[\d-]+([ T][\d:.]+)?$`)

func appendInterval(row, text []byte) ([]byte, error) {
	v, err := parseInterval(text)
	var value [16]byte
	binary.LittleEndian.PutUint32(value[:], uint32(v.Months))
	binary.LittleEndian.PutUint32(value[4:], uint32(v.Days))
	binary.LittleEndian.PutUint64(value[8:], uint64(v.Nanoseconds))
	return rowcodec.AppendCell(row, value[:]), err
}

func durationParser(t *arrow.DurationType) Parser {
	unit := int64(t.Unit.Multiplier())
	perDay := int64(24*time.Hour) / unit
	return func(row, text []byte) ([]byte, error) {
		v, err := parseInterval(text)
		mayOverflow := math.Abs(float64(v.Days)*float64(perDay)+float64(v.Nanoseconds/unit)) > 0.999*math.MaxInt64
		if err != nil || v.Months != 0 || v.Nanoseconds%unit != 0 || mayOverflow {
			return nil, errValue
		}
		return appendBits(row, uint64(int64(v.Days)*perDay+v.Nanoseconds/unit), 64), nil
	}
}
