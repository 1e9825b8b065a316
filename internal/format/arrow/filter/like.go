package filter

import (
	"context"
	"io"
	"regexp"
	"strings"
	"unicode/utf8"
)

const (
	maxPatternBytes = 4096
	// longMatch is the product of the lengths of a pattern and a text, which bounds the steps of a match, from which the match
	// itself can be interrupted. That is slower, since it rules out the shortcuts of package regexp.
	longMatch = 1 << 22
)

// pattern is what LIKE matches: texts, with one of the wildcards between each two.
type pattern struct {
	texts     []string
	wildcards string
}

// parsePattern reports false if the pattern ends with the escape character.
func parsePattern(text, escape string) (p pattern, ok bool) {
	var literal strings.Builder
	escaped := false
	for _, r := range text {
		switch {
		case !escaped && string(r) == escape:
			escaped = true
		case !escaped && (r == '%' || r == '_'):
			p.texts, p.wildcards = append(p.texts, literal.String()), p.wildcards+string(r)
			literal.Reset()
		default:
			literal.WriteRune(r)
			escaped = false
		}
	}
	p.texts = append(p.texts, literal.String())
	return p, !escaped
}

// lowerCaseLetters makes a letter of ASCII match the letters that have the same lower case, as in DuckDB and PostgreSQL. The case
// folding of package regexp differs for these two.
var lowerCaseLetters = strings.NewReplacer("s", "(?-i:[sS])", "S", "(?-i:[sS])", "i", "(?-i:[iIİ])", "I", "(?-i:[iIİ])")

// matcher returns the test of a text. It gives up once its context has ended.
func (p pattern) matcher(anyCase bool) func(context.Context, string) bool {
	if !anyCase && strings.Trim(p.wildcards, "%") == "" {
		return func(_ context.Context, text string) bool { return p.matchesInOrder(text) } // linear in the text
	}
	expression := "(?s)^"
	literal := regexp.QuoteMeta
	if anyCase {
		expression = "(?is)^"
		literal = func(text string) string { return lowerCaseLetters.Replace(regexp.QuoteMeta(text)) }
	}
	expression += literal(p.texts[0])
	for i, wildcard := range p.wildcards {
		expression += map[rune]string{'%': ".*", '_': "."}[wildcard] + literal(p.texts[i+1])
	}
	compiled := regexp.MustCompile(expression + "$")
	return func(ctx context.Context, text string) bool {
		if len(text) > longMatch/len(expression) {
			return compiled.MatchReader(&interruptibleText{ctx: ctx, rest: text})
		}
		return ctx.Err() == nil && compiled.MatchString(text)
	}
}

// interruptibleText is a text that ends early when its context does.
type interruptibleText struct {
	ctx  context.Context
	rest string
}

func (t *interruptibleText) ReadRune() (rune, int, error) {
	if t.rest == "" || t.ctx.Err() != nil {
		return 0, 0, io.EOF
	}
	r, size := utf8.DecodeRuneInString(t.rest)
	t.rest = t.rest[size:]
	return r, size, nil
}

// matchesInOrder matches a pattern whose wildcards are all %.
func (p pattern) matchesInOrder(text string) bool {
	last := len(p.texts) - 1
	text, ok := strings.CutPrefix(text, p.texts[0])
	if last == 0 {
		return ok && text == ""
	}
	for i := 1; ok && i < last; i++ {
		_, text, ok = strings.Cut(text, p.texts[i])
	}
	return ok && strings.HasSuffix(text, p.texts[last])
}

// withPrefix returns the texts that start with a prefix.
func withPrefix(prefix string) set[string] {
	if end := prefixEnd([]byte(prefix)); end != nil {
		return set[string]{edges: []string{prefix, string(end)}}
	}
	return from(prefix)
}

func (c *compiler) like(n node, negated bool) condition {
	if n.operands[0].kind != columnOperand {
		return c.fail(n.operands[0], "expected a column before %s", n.op)
	}
	tested, ok := c.comparable(n.operands[0])
	if !ok {
		return never
	}
	if tested.class != texts {
		return c.fail(n.operands[0], "%s needs text, but column %q is of type %s", n.op, tested.name(), tested.dataType)
	}
	for _, o := range n.operands[1:] {
		if o.kind == nullOperand {
			return never
		}
		if o.kind != stringOperand || len(o.text) > maxPatternBytes {
			return c.fail(o, "expected a pattern in single quotes, of at most %d bytes", maxPatternBytes)
		}
	}
	escape := ""
	if len(n.operands) == 3 {
		escape = n.operands[2].text
	}
	if utf8.RuneCountInString(escape) > 1 {
		return c.fail(n.operands[2], "ESCAPE takes one character")
	}
	p, ok := parsePattern(n.operands[1].text, escape)
	if !ok {
		return c.fail(n.operands[1], "the pattern ends with its escape character")
	}
	matches := textMatches{tested, p.matcher(n.op == opILike), negated}
	if negated || n.op == opILike || p.texts[0] == "" {
		return matches
	}
	return allOf{matches, stringIn{tested, withPrefix(p.texts[0])}} // statistics and keys can use the prefix
}
