// Package fullmatch compiles the regular expressions that clients send, which must match a name as a whole.
package fullmatch

import (
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"
)

// ErrInvalid says that an expression is not valid RE2, or too large.
var ErrInvalid = errors.New("invalid regular expression")

// Limits on the text of an expression, and on its size with counted repetitions written out.
const (
	maxBytes = 16 << 10
	maxSize  = 32 << 10
)

// Pattern is a compiled expression. It is safe for concurrent use.
type Pattern struct{ re *regexp.Regexp }

// Compile parses an RE2 expression. Errors match [ErrInvalid].
func Compile(expression string) (*Pattern, error) {
	if len(expression) > maxBytes {
		return nil, fmt.Errorf("%w: it is longer than %d bytes", ErrInvalid, maxBytes)
	}
	parsed, err := syntax.Parse(expression, syntax.Perl)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	if size(parsed) > maxSize {
		return nil, fmt.Errorf("%w: it has too many repetitions", ErrInvalid)
	}
	re, err := regexp.Compile(`\A(?:` + parsed.String() + `)\z`)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	return &Pattern{re}, nil
}

func size(re *syntax.Regexp) int {
	n := 1 + len(re.Rune)
	for _, sub := range re.Sub {
		n += size(sub)
	}
	return n * max(1, re.Min, re.Max)
}

// Match reports whether the pattern matches all of name.
func (p *Pattern) Match(name string) bool { return p.re.MatchString(name) }
