package schema

import (
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"
	"strings"
	"time"

	"github.com/dlclark/regexp2/v2"
)

const (
	// Go's engine takes linear time, but spells out repetitions and Unicode classes. It gets the patterns that stay within these.
	maxLinearText  = 4 << 10
	maxLinearSteps = 5000
	// maxLinearBytes is for all patterns of a schema.
	maxLinearBytes = 8 << 20
	// maxPatternText is for all patterns of a schema, whatever their engine.
	maxPatternText = 256 << 10
	// maxGroups bounds the recursion of the other engine's compiler.
	maxGroups = 5000

	// backtrackingTime ends one match of the other engine, which takes no context.
	backtrackingTime  = time.Second
	backtrackingSlots = 1 << 20
	// backtrackingSteps is the assumed cost of one character there.
	backtrackingSteps = 64
)

// pattern is a regular expression of a JSON Schema. One of its engines is set.
type pattern struct {
	text         string
	linear       *regexp.Regexp
	backtracking *regexp2.Regexp
	// steps is about the most work that one character of a string takes.
	steps int
}

// String implements jsonschema.Regexp.
func (p *pattern) String() string { return p.text }

// MatchString implements jsonschema.Regexp. A match that exceeds its bounds counts as none.
func (p *pattern) MatchString(s string) bool {
	matched, _ := p.match(s)
	return matched
}

func (p *pattern) match(s string) (bool, error) {
	if p.linear != nil {
		return p.linear.MatchString(s), nil
	}
	matched, err := p.backtracking.MatchString(s)
	if err != nil {
		return false, fmt.Errorf("the pattern %.60q takes too long on a string of %d bytes", p.text, len(s))
	}
	return matched, nil
}

// patternSet compiles the patterns of one schema within a budget. They may have the syntax of ECMA-262, as the specification says, or Go's.
type patternSet struct {
	compiled  map[string]*pattern
	textBytes int
	bytes     int // about the memory of all
}

func (set *patternSet) compile(text string) (*pattern, error) {
	if known := set.compiled[text]; known != nil {
		return known, nil
	}
	set.textBytes += len(text)
	if set.textBytes > maxPatternText {
		return nil, fmt.Errorf("the patterns of the schema have more than %d KiB", maxPatternText>>10)
	}
	p := set.compileLinear(text)
	if p == nil {
		backtracking, err := compileBacktracking(text)
		if err != nil {
			return nil, err
		}
		const bytesPerCharacter = 128
		set.bytes += len(text) * bytesPerCharacter
		p = &pattern{text: text, backtracking: backtracking, steps: backtrackingSteps}
	}
	if set.compiled == nil {
		set.compiled = map[string]*pattern{}
	}
	set.compiled[text] = p
	return p, nil
}

// compileLinear returns nil if Go's engine cannot take the pattern, or only at too high a cost.
func (set *patternSet) compileLinear(text string) *pattern {
	const bytesPerStep, bytesPerRune = 128, 4
	tree, err := parseLinear(text)
	if err != nil {
		return nil
	}
	steps, runes := programSize(tree)
	// The one-pass form of a program has the characters of its classes at each step.
	bytes := steps*bytesPerStep + runes*bytesPerRune
	if steps > maxLinearSteps || set.bytes+bytes > maxLinearBytes {
		return nil
	}
	linear, err := regexp.Compile(text)
	if err != nil {
		return nil
	}
	set.bytes += bytes
	return &pattern{text: text, linear: linear, steps: steps}
}

func parseLinear(text string) (*syntax.Regexp, error) {
	if len(text) > maxLinearText {
		return nil, errors.New("the pattern is too long")
	}
	return syntax.Parse(text, syntax.Perl)
}

// programSize returns about how many instructions an expression compiles to, and how many characters they list.
func programSize(tree *syntax.Regexp) (steps, runes int) {
	steps = 1
	runes = len(tree.Rune)
	if tree.Op == syntax.OpLiteral {
		steps = len(tree.Rune)
	}
	for _, part := range tree.Sub {
		partSteps, partRunes := programSize(part)
		steps += partSteps
		runes += partRunes
	}
	if tree.Op == syntax.OpRepeat {
		copies := max(tree.Max, tree.Min, 1)
		return steps * copies, runes * copies
	}
	return steps, runes
}

// compileBacktracking prefers the Unicode mode that the specification recommends. Many schemas have escapes that only the older
// mode allows, such as \_.
func compileBacktracking(text string) (compiled *regexp2.Regexp, err error) {
	if strings.Count(text, "(") > maxGroups {
		return nil, fmt.Errorf("a pattern has more than %d groups", maxGroups)
	}
	for _, mode := range []regexp2.RegexOptions{regexp2.ECMAScript | regexp2.Unicode, regexp2.ECMAScript} {
		compiled, err = regexp2.Compile(text, mode, regexp2.OptionMaxBacktrackingStackSize(backtrackingSlots))
		if err == nil {
			compiled.MatchTimeout = backtrackingTime
			return compiled, nil
		}
	}
	return nil, err
}
