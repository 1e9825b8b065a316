package compat

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

// jsonCheck decides, keyword by keyword, whether a reader accepts every document that a writer does. Where that cannot be told
// from the keywords, it says no. A nil schema accepts everything.
type jsonCheck struct {
	// results holds no problems for a pair that is being compared, which ends recursion.
	results map[[2]*jsonschema.Schema][]string
	// order lists the keys of results as they were added.
	order [][2]*jsonschema.Schema
	steps int
	depth int
	done  <-chan struct{}
}

// Bounds of one comparison. Alternatives are compared each with each, and references can nest without end.
const (
	maxJSONSteps = 500_000
	maxJSONDepth = 500
	// maxProblemBytes cuts paths and messages, of which each step may keep one.
	maxProblemBytes = 200
)

func readsJSON(ctx context.Context, reader, writer *jsonschema.Schema) []string {
	c := jsonCheck{results: map[[2]*jsonschema.Schema][]string{}, done: ctx.Done()}
	problems := c.accepts(reader, writer, "#")
	if c.steps > maxJSONSteps {
		return []string{"the schemas are too complex to compare; set the subject's compatibility to NONE"}
	}
	return problems
}

func problem(path, format string, args ...any) []string {
	return []string{fmt.Sprintf("%.*s: %.*s", maxProblemBytes, path, 2*maxProblemBytes, fmt.Sprintf(format, args...))}
}

// exhausted reports whether the comparison must end.
func (c *jsonCheck) exhausted() bool {
	select {
	case <-c.done:
		c.steps = maxJSONSteps + 1
	default:
	}
	return c.steps > maxJSONSteps
}

func (c *jsonCheck) accepts(reader, writer *jsonschema.Schema, path string) []string {
	c.steps++
	if c.depth > maxJSONDepth {
		c.steps = maxJSONSteps + 1
	}
	if c.exhausted() {
		return nil
	}
	if len(path) > maxProblemBytes {
		path = fmt.Sprintf("%.*s", maxProblemBytes, path)
	}
	reader, writer = followReferences(reader), followReferences(writer)
	pair := [2]*jsonschema.Schema{reader, writer}
	if problems, known := c.results[pair]; known {
		return problems
	}
	c.results[pair] = nil
	c.order = append(c.order, pair)
	mark := len(c.order)
	c.depth++
	problems := c.compare(reader, writer, path)
	c.depth--
	if len(problems) == 0 {
		return nil
	}
	// What was accepted meanwhile may have assumed that this pair is.
	for _, later := range c.order[mark:] {
		if len(c.results[later]) == 0 {
			delete(c.results, later)
		}
	}
	c.order = c.order[:mark]
	c.results[pair] = slices.Clone(problems[:min(len(problems), maxProblems)])
	for _, kept := range c.results[pair] {
		c.steps += len(kept) / maxProblemBytes
	}
	c.steps += len(problems)
	return c.results[pair]
}

var (
	anything = &jsonschema.Schema{}
	nothing  = &jsonschema.Schema{Bool: new(false)}
)

func referenceOf(s *jsonschema.Schema) *jsonschema.Schema {
	switch {
	case s.DynamicRef != nil:
		return s.DynamicRef.Ref
	case s.RecursiveRef != nil:
		return s.RecursiveRef
	}
	return s.Ref
}

// followReferences returns what a schema that is only a reference stands for.
func followReferences(s *jsonschema.Schema) *jsonschema.Schema {
	if s == nil {
		return anything
	}
	const longestChain = 32 // references can form a cycle
	for range longestChain {
		if referenceOf(s) == nil || hasKeywords(s) {
			break
		}
		s = referenceOf(s)
	}
	return s
}

// hasKeywords reports whether a schema restricts documents by more than a reference.
func hasKeywords(s *jsonschema.Schema) bool {
	return isFalse(s) || len(s.AllOf)+len(s.AnyOf)+len(s.OneOf) > 0 || hasOwnKeywords(s)
}

func hasOwnKeywords(s *jsonschema.Schema) bool {
	return s.Types != nil || s.Enum != nil || s.Const != nil || s.Not != nil || s.If != nil ||
		restrictsObjects(s) || restrictsArrays(s) || len(scalarProblems(s, anything, allTypes, "")) > 0
}

func isFalse(s *jsonschema.Schema) bool { return s.Bool != nil && !*s.Bool }

// parts returns the schemas that a document must match besides the keywords of s.
func parts(s *jsonschema.Schema) []*jsonschema.Schema {
	if reference := referenceOf(s); reference != nil {
		return append(slices.Clip(s.AllOf), reference)
	}
	return s.AllOf
}

func alternatives(s *jsonschema.Schema) []*jsonschema.Schema {
	if len(s.OneOf) > 0 {
		return s.OneOf
	}
	return s.AnyOf
}

func (c *jsonCheck) compare(reader, writer *jsonschema.Schema, path string) []string {
	switch {
	case isFalse(writer):
		return nil
	case isFalse(reader):
		return problem(path, "the reader accepts no value here")
	}
	var problems []string
	for _, part := range parts(reader) {
		problems = append(problems, c.accepts(part, writer, path)...)
	}
	for _, choices := range [][]*jsonschema.Schema{reader.OneOf, reader.AnyOf} {
		if len(choices) > 0 {
			problems = append(problems, c.acceptsByAny(choices, reader, writer, path)...)
		}
	}
	own := c.keywords(reader, writer, path)
	if len(own) > 0 && c.acceptsNarrowed(reader, writer, path) {
		own = nil
	}
	return append(problems, own...)
}

// acceptsNarrowed reports whether the reader accepts one part of the writer, or all its alternatives.
func (c *jsonCheck) acceptsNarrowed(reader, writer *jsonschema.Schema, path string) bool {
	accepted := func(s *jsonschema.Schema) bool { return len(c.accepts(reader, s, path)) == 0 }
	refused := func(s *jsonschema.Schema) bool { return !accepted(s) }
	choices := alternatives(writer)
	return slices.ContainsFunc(parts(writer), accepted) || (len(choices) > 0 && !slices.ContainsFunc(choices, refused))
}

// acceptsByAny checks that one of the reader's choices accepts the writer, or one for each alternative of the writer.
func (c *jsonCheck) acceptsByAny(choices []*jsonschema.Schema, reader, writer *jsonschema.Schema, path string) []string {
	var closest []string
	chosen := func(w *jsonschema.Schema) bool {
		closest = nil
		for _, choice := range choices {
			problems := c.accepts(choice, w, path)
			if len(problems) == 0 {
				return true
			}
			if closest == nil || typesOf(followReferences(choice))&typesOf(followReferences(w)) != 0 {
				closest = problems
			}
		}
		return false
	}
	if chosen(writer) || c.acceptsNarrowed(reader, writer, path) {
		return nil
	}
	for _, written := range [][]*jsonschema.Schema{writer.OneOf, writer.AnyOf, splitByType(writer)} {
		if len(written) > 0 && !slices.ContainsFunc(written, func(w *jsonschema.Schema) bool { return !chosen(w) }) {
			return nil
		}
	}
	return append(problem(path, "no alternative of the reader accepts all that the writer allows"), closest...)
}

// splitByType returns a schema of several types as one alternative for each.
func splitByType(s *jsonschema.Schema) []*jsonschema.Schema {
	if s.Types == nil || len(s.Types.ToStrings()) < 2 {
		return nil
	}
	var split []*jsonschema.Schema
	for _, name := range s.Types.ToStrings() {
		one := *s
		one.Types = new(jsonschema.Types)
		one.Types.Add(name)
		split = append(split, &one)
	}
	return split
}

// keywords compares all but references, allOf, anyOf and oneOf.
func (c *jsonCheck) keywords(reader, writer *jsonschema.Schema, path string) []string {
	written := typesOf(writer)
	if missing := written &^ typesOf(reader); missing != 0 && (reader.Types != nil || valuesOf(writer) == nil) {
		return problem(path, "the reader does not accept the type %s", missing)
	}
	const valuesPerStep = 8
	c.steps += (len(valuesOf(reader)) + len(valuesOf(writer)) + len(reader.Required) + len(writer.Required)) / valuesPerStep
	problems := enumProblems(reader, writer, path)
	problems = append(problems, scalarProblems(reader, writer, written, path)...)
	if written&objectType != 0 && restrictsObjects(reader) {
		problems = append(problems, c.object(reader, writer, path)...)
	}
	if written&arrayType != 0 && restrictsArrays(reader) {
		problems = append(problems, c.array(reader, writer, path)...)
	}
	if reader.Not != nil && (writer.Not == nil || len(c.accepts(writer.Not, reader.Not, path)) > 0) {
		problems = append(problems, problem(path+"/not", "the reader excludes more than the writer")...)
	}
	if reader.If != nil {
		if writer.If == nil || len(c.accepts(reader.If, writer.If, path))+len(c.accepts(writer.If, reader.If, path)) > 0 {
			return append(problems, problem(path+"/if", "the writer does not have the reader's condition")...)
		}
		problems = append(problems, c.accepts(reader.Then, writer.Then, path+"/then")...)
		problems = append(problems, c.accepts(reader.Else, writer.Else, path+"/else")...)
	}
	return problems
}

// valuesOf returns the only values that a schema allows, or nil.
func valuesOf(s *jsonschema.Schema) []any {
	switch {
	case s.Const != nil:
		return []any{*s.Const}
	case s.Enum != nil:
		return s.Enum.Values
	}
	return nil
}

func enumProblems(reader, writer *jsonschema.Schema, path string) []string {
	read, written := valuesOf(reader), valuesOf(writer)
	switch {
	case read == nil:
		return nil
	case written == nil:
		return problem(path, "the reader accepts only listed values, and the writer any")
	}
	accepted := map[string]bool{}
	for _, value := range read {
		accepted[valueText(value)] = true
	}
	for _, value := range written {
		if text := valueText(value); !accepted[text] {
			return problem(path, "the reader does not accept the value %s", text)
		}
	}
	return nil
}

func valueText(value any) string {
	text, _ := json.Marshal(value) // it was decoded from JSON
	return string(text)
}
