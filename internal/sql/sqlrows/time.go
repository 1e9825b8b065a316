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

const (
	monthName = `(jan(uary)?|feb(ruary)?|mar(ch)?|apr(il)?|may|june?|july?|aug(ust)?|sep(tember)?|oct(ober)?|nov(ember)?|dec(ember)?)`
	clockForm = `\d\d?:\d\d(:\d\d(\.\d+)?)?( ?[ap]m)?`
)

var (
	unambiguousDate = regexp.MustCompile(`(?i)^([1-9]\d{3}([-/]\d\d?[-/]\d\d?|\d{4})|(\d\d?[ -]` + monthName + `[ -]|` + monthName + ` \d\d?,? )[1-9]\d{3})` +
		`([T ]` + clockForm + `( ?(Z|UTC|GMT|[+-]\d\d(:?\d\d)?))?)?$`)
	timeOfDay = regexp.MustCompile(`(?i)^` + clockForm + `$`)
)

// isUnambiguous excludes the dates and zones whose meaning depends on PostgreSQL's settings, such as 01/02/2026 and CST.
func isUnambiguous(text []byte) bool { return isISO(text) || unambiguousDate.Match(text) }

func isTimeOfDay(text []byte) bool { return hasOnly("0123456789:.")(text) || timeOfDay.Match(text) }

// withSpecialDates lets a parser of dates or timestamps take "epoch", and infinity in any case.
func withSpecialDates(parse Parser, epoch string) Parser {
	special := map[string]string{"epoch": epoch, "infinity": "infinity", "+infinity": "infinity", "-infinity": "-infinity"}
	return func(row, text []byte) ([]byte, error) {
		longer, err := parse(row, text)
		if err == nil {
			return longer, nil
		}
		if usual, isSpecial := special[strings.ToLower(string(text))]; isSpecial {
			return parse(row, []byte(usual))
		}
		return nil, err
	}
}

var loneDigit = regexp.MustCompile(`:(\d)\b`)

// withLoneDigits lets a parser of times take a minute or second of one digit, as in 9:5:0. In a file, that would be no time.
func withLoneDigits(parse Parser) Parser {
	return func(row, text []byte) ([]byte, error) {
		longer, err := parse(row, text)
		if err == nil || !loneDigit.Match(text) {
			return longer, err
		}
		return parse(row, loneDigit.ReplaceAll(text, []byte(":0$1")))
	}
}

func isISO(text []byte) bool {
	rest := bytes.TrimLeft(text, "0123456789+-:. T")
	isKnownZone := len(rest) == 0 || string(rest) == "Z" || string(rest) == "UTC"
	return isKnownZone && bytes.IndexByte(text, '-') == 4 && string(text[:4]) != "0000"
}

func timestampParser(t *arrow.TimestampType, zone *time.Location) Parser {
	if t.TimeZone == "" {
		return fixedParser(t, lossless, isUnambiguous)
	}
	parse := fixedParser(&arrow.TimestampType{Unit: t.Unit, TimeZone: zone.String()}, lossless, isUnambiguous)
	return func(row, text []byte) ([]byte, error) {
		if longer, err := parse(row, text); err == nil {
			return longer, nil
		}
		if local, named, found := cutZoneName(text); found {
			return fixedParser(&arrow.TimestampType{Unit: t.Unit, TimeZone: named}, lossless, isUnambiguous)(row, local)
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
	if strings.EqualFold(zone, "utc") {
		zone = "UTC"
	} else if !strings.Contains(zone, "/") {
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
