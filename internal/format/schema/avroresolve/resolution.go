package avroresolve

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/tidemark-io/tidemark/internal/format/schema/avrotype"
)

// ErrMismatch matches the error for a value that the reader's schema has no rule for.
var ErrMismatch = errors.New("the schemas do not match")

const (
	// maxWork bounds the fields, symbols and branches that are compared. Aliases can make every record match every other.
	maxWork = 5_000_000
	// maxRules bounds the pairs of types, and so the memory.
	maxRules     = 200_000
	maxRuleDepth = 5000
	maxPathBytes = 200
	maxProblems  = 10
)

// Resolution is how one type reads the values of another. It is immutable.
type Resolution struct {
	root *rule
	// Problems has the first reasons why the reader cannot read all that the writer can write.
	Problems []string
}

// rule is how the reader's type reads the writer's.
type rule struct {
	reader, writer *avrotype.Type
	// mismatch, unless it is empty, says why it does not.
	mismatch string
	// children has a rule for each branch of the writer's union; otherwise one for the reader's branch or for the elements, or one for
	// each of the reader's fields, which is nil if that takes its default.
	children []*rule
	// positions has the reader's branch, the writer's field for each of the reader's, or the reader's symbol for each of the writer's.
	positions []int
}

type compiler struct {
	rules    map[[2]*avrotype.Type]*rule
	work     int
	depth    int
	problems []string
}

// New resolves a writer's type against a reader's.
func New(reader, writer *avrotype.Type) *Resolution {
	c := compiler{rules: map[[2]*avrotype.Type]*rule{}}
	root := c.rule(reader, writer, "")
	return &Resolution{root: root, Problems: c.problems}
}

func (c *compiler) report(path, problem string) {
	if len(c.problems) < maxProblems {
		c.problems = append(c.problems, cmp.Or(path, "(root)")+": "+problem)
	}
}

func within(path, name string) string {
	switch {
	case len(path) >= maxPathBytes:
		return path
	case path == "":
		return fmt.Sprintf("%.200s", name)
	}
	return fmt.Sprintf("%s.%.200s", path, name)
}

func describe(t *avrotype.Type) string {
	switch {
	case t.Logical == "decimal":
		return fmt.Sprintf("decimal(%d,%d)", t.Precision, t.Scale)
	case t.Kind == "fixed":
		return fmt.Sprintf("%.100s of %d bytes", t.Name, t.Size)
	}
	return fmt.Sprintf("%.100s", cmp.Or(t.Name, t.Kind))
}

var tooComplex = &rule{mismatch: "the schemas are too complex to compare"}

func (c *compiler) rule(reader, writer *avrotype.Type, path string) *rule {
	pair := [2]*avrotype.Type{reader, writer}
	if known := c.rules[pair]; known != nil {
		return known
	}
	c.work += len(reader.Branches) + len(reader.Aliases) + len(reader.Fields) + len(writer.Fields) + len(reader.Symbols) + len(writer.Symbols)
	if c.work > maxWork || len(c.rules) >= maxRules || c.depth >= maxRuleDepth {
		c.report(path, tooComplex.mismatch)
		return tooComplex
	}
	r := &rule{reader: reader, writer: writer}
	c.rules[pair] = r
	c.depth++
	reason := c.fill(r, path)
	c.depth--
	if reason != "" {
		r.mismatch = fmt.Sprintf("%s (reader %s, writer %s)", reason, describe(reader), describe(writer))
		c.report(path, r.mismatch)
	}
	return r
}

// fill completes a rule, or returns why there is none.
func (c *compiler) fill(r *rule, path string) (mismatch string) {
	reader, writer := r.reader, r.writer
	decimals := reader.Logical == "decimal" && writer.Logical == "decimal"
	switch {
	case writer.Kind == "union":
		for _, branch := range writer.Branches {
			r.children = append(r.children, c.rule(reader, branch, path))
		}
	case reader.Kind == "union":
		at := Branch(reader, writer)
		if at < 0 {
			return "no branch of the reader's union takes the type"
		}
		r.positions = []int{at}
		r.children = []*rule{c.rule(reader.Branches[at], writer, path)}
	case promotes(reader, writer):
	case reader.Kind != writer.Kind:
		return "incompatible types"
	case !sameName(reader, writer):
		return "the names do not match, and the reader has no such alias"
	case reader.Size != writer.Size:
		return "the sizes differ"
	case decimals && (reader.Scale != writer.Scale || reader.Precision < writer.Precision):
		return "a decimal must keep its scale, and cannot lose precision"
	case reader.Kind == "array":
		r.children = []*rule{c.rule(reader.Element, writer.Element, within(path, "items"))}
	case reader.Kind == "map":
		r.children = []*rule{c.rule(reader.Element, writer.Element, within(path, "values"))}
	case reader.Kind == "enum":
		c.fillEnum(r, path)
	case reader.Kind == "record":
		c.fillRecord(r, path)
	}
	return ""
}

func (c *compiler) fillEnum(r *rule, path string) {
	positions := make(map[string]int, len(r.reader.Symbols))
	for i, symbol := range r.reader.Symbols {
		positions[symbol] = i
	}
	for _, symbol := range r.writer.Symbols {
		at, known := positions[symbol]
		if !known {
			at, known = positions[r.reader.DefaultSymbol]
		}
		if !known {
			at = -1
			c.report(path, fmt.Sprintf("the reader's enum lacks the symbol %.100q and has no default", symbol))
		}
		r.positions = append(r.positions, at)
	}
}

func (c *compiler) fillRecord(r *rule, path string) {
	r.positions = Sources(r.reader, r.writer)
	r.children = make([]*rule, len(r.positions))
	for i, f := range r.reader.Fields {
		switch at := r.positions[i]; {
		case at >= 0:
			r.children[i] = c.rule(f.Type, r.writer.Fields[at].Type, within(path, f.Name))
		case !f.HasDefault:
			c.report(within(path, f.Name), "the reader's field has no default, and the writer lacks it")
		}
	}
}
