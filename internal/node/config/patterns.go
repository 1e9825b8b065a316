package config

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/service/topic/topicview"
)

// TopicPatterns is the key of the settings of topics whose names match a pattern: a list of maps, each with a pattern and any
// number of settings. Only the file can have it.
const TopicPatterns = "topic-patterns"

// patternKey names the pattern in an item of the list.
const patternKey = "pattern"

// patternsFrom reads the list.
func (l *loader) patternsFrom(v any, source Source) (patterns []topicview.TopicPattern, problems []error) {
	items, ok := v.([]any)
	if !ok {
		return nil, []error{&ValueError{Key: TopicPatterns, Value: shown(v), Source: source,
			Reason: "expected a list of maps with pattern and settings"}}
	}
	for i, item := range items {
		p, err := l.patternFrom(item)
		if err != nil {
			problems = append(problems, &ValueError{Key: fmt.Sprintf("%s[%d]", TopicPatterns, i), Value: shown(item),
				Source: source, Reason: err.Error()})
			continue
		}
		patterns = append(patterns, p)
	}
	return patterns, problems
}

// patternFrom reads one item of the list.
func (l *loader) patternFrom(item any) (topicview.TopicPattern, error) {
	fields, ok := item.(map[string]any)
	if !ok {
		return topicview.TopicPattern{}, errors.New("expected a map with pattern and settings")
	}
	flat, settings := map[string]any{}, map[string]string{}
	if err := flatten(flat, "", fields); err != nil {
		return topicview.TopicPattern{}, err
	}
	for _, name := range slices.Sorted(maps.Keys(flat)) {
		text, err := scalar(flat[name])
		if err == nil {
			settings[name], err = l.expand(name, text)
		}
		if err != nil {
			return topicview.TopicPattern{}, fmt.Errorf("%s: %w", name, err)
		}
	}
	pattern := settings[patternKey]
	delete(settings, patternKey)
	if pattern == "" {
		return topicview.TopicPattern{}, errors.New("expected a pattern, such as audit-*")
	}
	if len(settings) == 0 {
		return topicview.TopicPattern{}, errors.New("expected at least one setting beside the pattern")
	}
	return topicview.TopicPattern{Pattern: pattern, Settings: settings}, nil
}

// patternValues are the lines that [Loaded.Print] shows of a pattern.
func patternValues(p topicview.TopicPattern, source Source) []Value {
	var out []Value
	for _, name := range slices.Sorted(maps.Keys(p.Settings)) {
		key := strings.Join([]string{TopicPatterns, p.Pattern, name}, ".")
		out = append(out, Value{Key: key, Value: p.Settings[name], Source: source})
	}
	return out
}
