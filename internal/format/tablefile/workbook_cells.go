package tablefile

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/xuri/nfp"
)

// cellFormat is what a number format says about the meaning of a number. How it rounds or decorates one is ignored.
type cellFormat struct {
	date, clock, elapsed bool
	digits               int // of a format such as 00000, which keeps the leading zeros of a code
}

// cellFormats turns cells into text that has every digit and no ambiguity.
type cellFormats struct {
	byStyle  []cellFormat
	from1904 bool
}

// readCellFormats returns the format of each style in a part that may be missing.
func readCellFormats(parts packageParts, name string) ([]cellFormat, error) {
	if parts[name] == nil {
		return nil, nil
	}
	var styles struct {
		Custom []struct {
			ID   int    `xml:"numFmtId,attr"`
			Code string `xml:"formatCode,attr"`
		} `xml:"numFmts>numFmt"`
		OfCells []struct {
			Format int `xml:"numFmtId,attr"`
		} `xml:"cellXfs>xf"`
	}
	if err := parts.decode(name, &styles); err != nil {
		return nil, err
	}
	custom := map[int]cellFormat{}
	for _, format := range styles.Custom {
		custom[format.ID] = customFormat(format.Code)
	}
	var byStyle []cellFormat
	for _, style := range styles.OfCells {
		format, ok := custom[style.Format]
		if !ok {
			format = builtInFormat(style.Format)
		}
		byStyle = append(byStyle, format)
	}
	return byStyle, nil
}

// builtInFormat knows the ids of ECMA-376, section 18.8.30. Those from 27 to 36 and from 50 on are East Asian and Thai.
func builtInFormat(id int) cellFormat {
	within := func(first, last int) bool { return id >= first && id <= last }
	switch {
	case id == 46 || id == 79:
		return cellFormat{elapsed: true}
	case id == 22 || id == 77:
		return cellFormat{date: true, clock: true}
	case within(18, 21), within(32, 33), within(45, 47), within(75, 80):
		return cellFormat{clock: true}
	case within(14, 17), within(27, 36), within(50, 58), within(71, 81):
		return cellFormat{date: true}
	}
	return cellFormat{}
}

func customFormat(code string) (format cellFormat) {
	if strings.Trim(code, "0") == "" {
		return cellFormat{digits: len(code)}
	}
	parser := nfp.NumberFormatParser()
	var month bool // or minute
	for _, section := range parser.Parse(code) {
		for _, token := range section.Items {
			switch letters := strings.ToLower(token.TValue); {
			case token.TType == nfp.TokenTypeElapsedDateTimes:
				return cellFormat{elapsed: true}
			case token.TType != nfp.TokenTypeDateTimes:
			case strings.ContainsAny(letters, "hs/"):
				format.clock = true
			case strings.ContainsAny(letters, "yd"):
				format.date = true
			case strings.Contains(letters, "m"):
				month = true
			}
		}
	}
	format.date = format.date || (month && !format.clock)
	return format
}

var escapeCell = strings.NewReplacer(`\`, `\\`, "\t", `\t`, "\n", `\n`, "\r", `\r`)

// text returns a cell as a field of the dialect escapesSheet, and whether it is a time that has lost digits.
func (f cellFormats) text(c cell) (_ string, isRounded bool) {
	raw := c.value
	if c.kind == "b" {
		return strconv.FormatBool(raw == "1" || raw == "true"), false
	}
	number, err := strconv.ParseFloat(raw, 64)
	if (c.kind != "" && c.kind != "n") || err != nil || math.IsNaN(number) || math.IsInf(number, 0) {
		return escapeCell.Replace(raw), false
	}
	var format cellFormat
	if c.style >= 0 && c.style < len(f.byStyle) {
		format = f.byStyle[c.style]
	}
	const endOfDates = 2_958_466 // 10000-01-01
	switch size := math.Abs(number); {
	case format.elapsed && size < endOfDates, format.clock && !format.date && number >= 0 && number < 1:
		return elapsedText(number), hasMicroseconds(number)
	case (format.date || format.clock) && size < endOfDates:
		return f.dateText(number, format.clock), hasMicroseconds(number)
	case strings.Trim(raw, "-0123456789") == "": // it may have more digits than a float64
		if number >= 0 {
			raw = strings.Repeat("0", max(0, format.digits-len(raw))) + raw
		}
		return raw, false
	case size >= 1e15 || (size != 0 && size < 1e-6):
		raw = strconv.FormatFloat(number, 'e', -1, 64)
	default:
		raw = strconv.FormatFloat(number, 'f', -1, 64)
	}
	return numberMark + raw, false
}

const millisPerDay = 24 * 60 * 60 * 1000 // spreadsheets resolve no finer time

// hasMicroseconds reports whether a time is further from a whole millisecond than a spreadsheet's 15 digits explain.
func hasMicroseconds(days float64) bool {
	millis := math.Abs(days) * millisPerDay
	return math.Abs(millis-math.Round(millis)) > max(millis*5e-15, 0.0005)
}

func elapsedText(days float64) string {
	millis, sign := int64(math.Round(math.Abs(days)*millisPerDay)), ""
	if days < 0 {
		sign = "-"
	}
	return fmt.Sprintf("%s%02d:%s", sign, millis/3_600_000, time.UnixMilli(millis).UTC().Format("04:05.999"))
}

func (f cellFormats) dateText(days float64, clock bool) string {
	const epoch1900, epoch1904 = 25569, 24107 // the serial numbers of 1970-01-01
	millis := int64(math.Round(days * millisPerDay))
	switch {
	case f.from1904:
		millis -= epoch1904 * millisPerDay
	case days >= 1 && days < 60: // Excel counts 29 February 1900
		millis -= (epoch1900 - 1) * millisPerDay
	default:
		millis -= epoch1900 * millisPerDay
	}
	if !clock && millis%millisPerDay == 0 {
		return time.UnixMilli(millis).UTC().Format(time.DateOnly)
	}
	return time.UnixMilli(millis).UTC().Format("2006-01-02T15:04:05.999")
}

// asDisplayed rounds a fraction to the 15 digits that a spreadsheet shows: it computes 1.1 * 3 as 3.3000000000000003.
func asDisplayed(text string) string {
	const digits = 15
	number, err := strconv.ParseFloat(text, 64)
	rounded := strconv.FormatFloat(number, 'g', digits, 64)
	if err != nil || len(rounded) > digits-3 { // no run of zeros or nines has ended, so the digits may be meant
		return text
	}
	return rounded
}
