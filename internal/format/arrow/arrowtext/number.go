package arrowtext

import (
	"math"
	"strconv"
	"strings"
)

const (
	maxDigits   = 76 // of the widest decimal type
	floatDigits = 15 // that a float64 always keeps
	// Programs print 0.1 as 0.10000000000000001. With as few decimals as money has, such a match is a coincidence.
	moneyDecimals = 9
)

// number is a decimal number without its separators.
type number struct {
	negative        bool
	whole, fraction string
	exponent        int
	hasMark         bool // a decimal point or comma
	hasExponent     bool
	codeLike        bool // 007, +4930123456, (1): a number only in a column declared as one
}

func isDigit(c byte) bool { return c-'0' <= 9 }

func cutDigits(s string) (digits, rest string) {
	i := 0
	for i < len(s) && isDigit(s[i]) {
		i++
	}
	return s[:i], s[i:]
}

// smallInt is the fast path for the most common cell: an integer of up to floatDigits digits without a leading zero.
func smallInt(s string) (n int64, ok bool) {
	s, negative := strings.CutPrefix(s, "-")
	if s == "" || len(s) > floatDigits || (s[0] == '0' && (len(s) > 1 || negative)) {
		return 0, false
	}
	for i := range len(s) {
		if !isDigit(s[i]) {
			return 0, false
		}
		n = n*10 + int64(s[i]-'0')
	}
	if negative {
		n = -n
	}
	return n, true
}

// scanNumber reads s with the given decimal mark. The other mark, spaces and apostrophes may separate thousands.
func scanNumber(s string, mark byte) (n number, ok bool) {
	var plus, unusual bool
	switch last := len(s) - 1; {
	case s == "":
		return n, false
	case s[0] == '-':
		s, n.negative = s[1:], true
	case s[0] == '+':
		s, plus = s[1:], true
	case s[0] == '(' && s[last] == ')':
		s, n.negative, unusual = s[1:last], true, true
	case s[last] == '-':
		s, n.negative, unusual = s[:last], true, true
	default:
		s, n.negative = strings.CutPrefix(s, "−")
	}
	n.whole, s = cutDigits(s)
	if sep := groupSeparator(s, mark); sep != "" && n.whole != "" && len(n.whole) <= 3 && n.whole[0] != '0' {
		unusual = unusual || sep == " "
		for strings.HasPrefix(s, sep) && len(n.whole) < maxDigits {
			var group string
			group, s = cutDigits(s[len(sep):])
			if len(group) != 3 {
				return n, false
			}
			n.whole += group
		}
	}
	n.hasMark = s != "" && s[0] == mark
	if n.hasMark {
		n.fraction, s = cutDigits(s[1:])
	}
	if n.whole == "" && n.fraction == "" {
		return n, false
	}
	n.hasExponent = s != "" && s[0]|0x20 == 'e'
	if n.hasExponent {
		exponent, err := strconv.ParseInt(s[1:], 10, 16)
		if err != nil {
			return n, false
		}
		n.exponent, s = int(exponent), ""
	}
	const phoneDigits = 7
	n.codeLike = (len(n.whole) > 1 && n.whole[0] == '0') ||
		(!n.hasMark && (unusual || (plus && len(n.whole) >= phoneDigits) || (n.hasExponent && len(n.whole) > 1)))
	return n, s == ""
}

func groupSeparator(s string, mark byte) string {
	if s == "" || s[0] == mark {
		return ""
	}
	for _, sep := range [...]string{",", ".", " ", "\u00a0", "\u202f", "'", "’"} {
		if strings.HasPrefix(s, sep) {
			return sep
		}
	}
	return ""
}

// scaled returns n times 10^scale as the digits of an integer with its sign.
func (n number) scaled(scale int) (string, error) {
	all := strings.TrimLeft(n.whole+n.fraction, "0")
	digits := strings.TrimRight(all, "0")
	zeros := len(all) - len(digits) + scale + n.exponent - len(n.fraction)
	switch {
	case digits == "":
		return "0", nil
	case zeros < 0:
		return "", errPrecision
	case len(digits)+zeros > maxDigits:
		return "", errRange
	case n.negative:
		digits = "-" + digits
	}
	return digits + strings.Repeat("0", zeros), nil
}

// float rounds fractions, but refuses an integer that would lose digits: it is likely to be an id.
func (n number) float(bits int) (float64, error) {
	text := n.whole + "." + n.fraction
	if n.hasExponent {
		text += "e" + strconv.Itoa(n.exponent)
	}
	f, err := strconv.ParseFloat(text, bits)
	if err != nil {
		return 0, errRange
	}
	if whole := strings.TrimLeft(n.whole, "0"); !n.hasMark && !n.hasExponent && f >= 1<<24 &&
		strconv.FormatFloat(f, 'f', 0, bits) != whole && strconv.FormatFloat(f, 'f', -1, bits) != whole {
		return 0, errPrecision
	}
	if n.negative {
		f = -f
	}
	return f, nil
}

// survivesFloat reports whether a float64 gives n back with the same digits.
func (n number) survivesFloat() bool {
	if len(n.whole)+len(n.fraction) <= floatDigits {
		return true
	}
	digits := strings.Trim(n.whole+n.fraction, "0")
	if len(digits) <= floatDigits {
		return true
	}
	f, err := n.float(64)
	printed := func(precision int) string {
		mantissa, _, _ := strings.Cut(strconv.FormatFloat(math.Abs(f), 'e', precision, 64), "e")
		return strings.Replace(mantissa, ".", "", 1)
	}
	return err == nil && (printed(-1) == digits || (len(n.fraction) > moneyDecimals && printed(len(digits)-1) == digits))
}

// nonFinite reads the spellings of NaN and infinity. "Nan" is a name and not among them.
func nonFinite(s string) (float64, bool) {
	switch s {
	case "NaN", "nan", "NAN", "-nan":
		return math.NaN(), true
	case "inf", "Inf", "INF", "+inf", "+Inf", "Infinity", "+Infinity", "infinity":
		return math.Inf(1), true
	case "-inf", "-Inf", "-INF", "-Infinity", "-infinity":
		return math.Inf(-1), true
	}
	return 0, false
}

// isMissing reports whether s stands for no value in a column that is not text.
func isMissing(s string) bool {
	switch s {
	case "", "NA", "na", "N/A", "n/a", "#N/A", "<NA>", "NULL", "Null", "null", "None", "NaT", `\N`:
		return true
	}
	return false
}
