package convert

import (
	"errors"
	"fmt"
	"strings"
)

// Limits of the paths in a definition, which every record is matched against.
const (
	maxPaths     = 1000
	maxPathBytes = 1000
)

// step is one part of a path: the name of a field, or a wildcard.
type step struct {
	name     string
	wildcard bool
}

var (
	anyName  = step{name: "*", wildcard: true}
	anyDepth = step{name: "**", wildcard: true}
)

// parseSteps reads names that are joined by dots. Within double quotes, a dot or a star is part of the name.
func parseSteps(text string) ([]step, error) {
	if len(text) > maxPathBytes {
		return nil, fmt.Errorf("it has more than %d bytes", maxPathBytes)
	}
	var steps []step
	for {
		next, rest, err := cutStep(text)
		if err != nil {
			return nil, err
		}
		steps = append(steps, next)
		if rest == "" {
			return steps, nil
		}
		var hasDot bool
		text, hasDot = strings.CutPrefix(rest, ".")
		if !hasDot {
			return nil, errors.New("a dot must follow the closing quote")
		}
	}
}

func cutStep(text string) (first step, rest string, err error) {
	if quoted, ok := strings.CutPrefix(text, `"`); ok {
		return cutQuotedStep(quoted)
	}
	name, _, _ := strings.Cut(text, ".")
	switch {
	case name == anyName.name, name == anyDepth.name:
		first.wildcard = true
	case name == "":
		return first, "", errors.New("a name is missing")
	case strings.ContainsAny(name, `"*[]`), name != strings.TrimSpace(name):
		return first, "", fmt.Errorf("write the name %.100q in double quotes, if a field has exactly that name", name)
	}
	first.name = name
	return first, text[len(name):], nil
}

// cutQuotedStep takes the text after the opening quote. Two quotes stand for one.
func cutQuotedStep(text string) (first step, rest string, err error) {
	for {
		part, after, closed := strings.Cut(text, `"`)
		if !closed {
			return first, "", errors.New("a quote is not closed")
		}
		first.name += part
		var doubled bool
		text, doubled = strings.CutPrefix(after, `"`)
		if !doubled {
			return first, after, nil
		}
		first.name += `"`
	}
}

// parsePath reads the path of one field.
func parsePath(text string) ([]string, error) {
	steps, err := parseSteps(text)
	if err != nil {
		return nil, err
	}
	names := make([]string, len(steps))
	for i, s := range steps {
		if s.wildcard {
			return nil, errors.New("it must name one field, without a wildcard")
		}
		names[i] = s.name
	}
	return names, nil
}

// exclusions are the paths to leave out of a value, from that value on. A path applies to each element of a list.
type exclusions [][]step

func parseExclusions(texts []string) (exclusions, error) {
	if len(texts) > maxPaths {
		return nil, fmt.Errorf("at most %d paths can be excluded", maxPaths)
	}
	var all exclusions
	for _, text := range texts {
		steps, err := parseSteps(text)
		if err == nil {
			err = checkWildcards(steps)
		}
		if err != nil {
			return nil, fmt.Errorf("cannot exclude %.100q: %w", text, err)
		}
		all = append(all, steps)
	}
	return all, nil
}

// checkWildcards allows one ** because the time to match grows with each.
func checkWildcards(steps []step) error {
	seen := false
	for i, s := range steps {
		if s == anyDepth && (seen || i == len(steps)-1) {
			return errors.New("** may occur once, and a name must follow it")
		}
		seen = seen || s == anyDepth
	}
	return nil
}

// field returns what to leave out within a field, and whether to leave out the whole field.
func (e exclusions) field(name string) (within exclusions, excluded bool) {
	return e.descend(func(s step) bool { return s == anyName || s.name == name })
}

// everyField returns what to leave out within any of the fields.
func (e exclusions) everyField() exclusions {
	within, _ := e.descend(func(step) bool { return true })
	return within
}

func (e exclusions) descend(matches func(step) bool) (within exclusions, excluded bool) {
	for _, path := range e {
		if path[0] == anyDepth {
			within = append(within, path)
			path = path[1:]
		}
		switch {
		case !matches(path[0]):
		case len(path) == 1:
			excluded = true
		default:
			within = append(within, path[1:])
		}
	}
	return within, excluded
}

// at is [exclusions.field] for a nested field, which is also excluded with any field around it.
func (e exclusions) at(path []string) (within exclusions, excluded bool) {
	within = e
	for _, name := range path {
		var matched bool
		within, matched = within.field(name)
		excluded = excluded || matched
	}
	return within, excluded
}
