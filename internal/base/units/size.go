// Package units parses sizes, durations and times as people write them. Every flag and setting uses these parsers, so that a
// spelling that works in one place works in all.
package units

import (
	"errors"
	"math/big"
	"regexp"
	"strconv"
	"strings"
)

// sizePrefixes are the prefixes of units in ascending order.
const sizePrefixes = "KMGTP"

var sizePattern = regexp.MustCompile(`^([-+]?(?:\d+\.?\d*|\.\d+)(?:E[-+]?\d{1,2})?)\s*(?:([KMGTP])(I?))?B?$`)

// ParseSize parses a number of bytes with an optional unit, in either case. As in Kubernetes, K, M, G, T and P are powers of
// 1000, and Ki, Mi, Gi, Ti and Pi powers of 1024; a B may follow. The error says what was expected and does not repeat the text.
func ParseSize(text string) (int64, error) {
	m := sizePattern.FindStringSubmatch(strings.ToUpper(strings.TrimSpace(text)))
	if m == nil {
		return 0, errors.New("expected a size, such as 1048576, 64MiB or 1GB")
	}
	bytes, ok := new(big.Rat).SetString(m[1])
	if ok && m[2] != "" {
		base := big.NewRat(1000, 1)
		if m[3] != "" {
			base.SetInt64(1024)
		}
		for range strings.Index(sizePrefixes, m[2]) + 1 {
			bytes.Mul(bytes, base)
		}
	}
	if !ok || !bytes.IsInt() || !bytes.Num().IsInt64() {
		return 0, errors.New("expected a whole number of bytes below 8192PiB")
	}
	return bytes.Num().Int64(), nil
}

// FormatSize writes bytes exactly, with the largest binary unit that divides them.
func FormatSize(bytes int64) string {
	for i := len(sizePrefixes); i > 0; i-- {
		if unit := int64(1) << (10 * i); bytes != 0 && bytes%unit == 0 {
			return strconv.FormatInt(bytes/unit, 10) + sizePrefixes[i-1:i] + "iB"
		}
	}
	return strconv.FormatInt(bytes, 10)
}
