package jsonscan

import (
	"errors"
	"strings"
)

// The errors of [Checker.Check].
var (
	ErrInvalid    = errors.New("invalid JSON")
	ErrIncomplete = errors.New("the JSON is cut off")
	ErrTooDeep    = errors.New("the JSON nests too deeply")
)

// Member is the texts of a key, with its quotes, and of its value.
type Member struct{ Key, Value string }

// Checker checks the syntax of values, and finds their ends and members in the same pass. It does not check their encoding.
type Checker struct {
	// MaxDepth is how many objects and arrays may lie within each other.
	MaxDepth int
	// AllowsNonFinite takes the numbers NaN, Infinity and -Infinity, which Python writes.
	AllowsNonFinite bool
	// KeepsMembers makes Check set Members, if the value is an object. Their memory is reused.
	KeepsMembers bool

	// These describe the last value.
	Members      []Member
	HasNonFinite bool

	err error
}

// Check returns the length of the value at the start of a text, with the space before it. With an error, it returns the index of
// the first wrong byte, or the length of the text if that ends too early.
func (c *Checker) Check(text string) (end int, _ error) {
	c.Members, c.HasNonFinite, c.err = c.Members[:0], false, nil
	end = c.value(text, 0, 0)
	if c.err != nil && end >= len(text) {
		return len(text), ErrIncomplete
	}
	return end, c.err
}

// CheckWhole is [Checker.Check] for a text that must be one value, with any space around it.
func (c *Checker) CheckWhole(text string) error {
	end, err := c.Check(text)
	if errors.Is(err, ErrIncomplete) || (err == nil && skipSpace(text, end) < len(text)) {
		return ErrInvalid
	}
	return err
}

// Each of the following methods takes an index of the text, and returns the index after what it has read, or at which it has failed.

func (c *Checker) fail(at int) int {
	c.err = ErrInvalid
	return at
}

// byteAt returns 0, which is valid nowhere, beyond the text.
func byteAt(text string, at int) byte {
	if at < len(text) {
		return text[at]
	}
	return 0
}

func skipSpace(text string, at int) int {
	for at < len(text) && text[at] <= ' ' && IsSpace(text[at]) {
		at++
	}
	return at
}

func (c *Checker) value(text string, at, depth int) int {
	at = skipSpace(text, at)
	switch first := byteAt(text, at); first {
	case '"':
		return c.string(text, at)
	case '{', '[':
		if depth == c.MaxDepth {
			c.err = ErrTooDeep
			return at
		}
		return c.container(text, at, depth+1)
	case 't':
		return c.literal(text, at, "true")
	case 'f':
		return c.literal(text, at, "false")
	case 'n':
		return c.literal(text, at, "null")
	}
	return c.number(text, at)
}

func (c *Checker) container(text string, at, depth int) int {
	isObject, closing := text[at] == '{', text[at]+2
	at = skipSpace(text, at+1)
	if byteAt(text, at) == closing {
		return at + 1
	}
	for {
		var key string
		if isObject {
			key, at = c.key(text, at)
			if c.err != nil {
				return at
			}
		}
		start := at
		at = c.value(text, at, depth)
		if c.err != nil {
			return at
		}
		if depth == 1 && isObject && c.KeepsMembers {
			c.Members = append(c.Members, Member{Key: key, Value: text[start:at]})
		}
		at = skipSpace(text, at)
		switch byteAt(text, at) {
		case closing:
			return at + 1
		case ',':
			at = skipSpace(text, at+1)
		default:
			return c.fail(at)
		}
	}
}

// key also reads the colon and the space after it.
func (c *Checker) key(text string, at int) (key string, next int) {
	if byteAt(text, at) != '"' {
		return "", c.fail(at)
	}
	end := c.string(text, at)
	if c.err != nil {
		return "", end
	}
	colon := skipSpace(text, end)
	if byteAt(text, colon) != ':' {
		return "", c.fail(colon)
	}
	return text[at:end], skipSpace(text, colon+1)
}

func (c *Checker) string(text string, at int) int {
	for {
		at = plainEnd(text, at+1)
		switch byteAt(text, at) {
		case '"':
			return at + 1
		case '\\':
			at++
		default:
			return c.fail(at)
		}
		switch byteAt(text, at) {
		case '"', '\\', '/', 'b', 'f', 'n', 'r', 't':
		case 'u':
			for range 4 {
				at++
				if strings.IndexByte("0123456789abcdefABCDEF", byteAt(text, at)) < 0 {
					return c.fail(at)
				}
			}
		default:
			return c.fail(at)
		}
	}
}

func (c *Checker) literal(text string, at int, word string) int {
	for i := range len(word) {
		if byteAt(text, at+i) != word[i] {
			return c.fail(at + i)
		}
	}
	return at + len(word)
}

func (c *Checker) number(text string, at int) int {
	isNegative := byteAt(text, at) == '-'
	if isNegative {
		at++
	}
	switch first := byteAt(text, at); {
	case first == '0':
		at++
	case first == 'I' && c.AllowsNonFinite:
		c.HasNonFinite = true
		return c.literal(text, at, "Infinity")
	case first == 'N' && c.AllowsNonFinite && !isNegative:
		c.HasNonFinite = true
		return c.literal(text, at, "NaN")
	default:
		at = c.digits(text, at)
	}
	if c.err == nil && byteAt(text, at) == '.' {
		at = c.digits(text, at+1)
	}
	if c.err == nil && byteAt(text, at)|0x20 == 'e' {
		at++
		if sign := byteAt(text, at); sign == '+' || sign == '-' {
			at++
		}
		at = c.digits(text, at)
	}
	return at
}

func (c *Checker) digits(text string, start int) int {
	at := start
	for at < len(text) && text[at]-'0' <= 9 {
		at++
	}
	if at == start {
		return c.fail(at)
	}
	return at
}
