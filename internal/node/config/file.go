package config

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/tidemark-io/tidemark/internal/base/nearest"
)

// file reads the YAML file. A dotted key is the same key whether it is written flat or nested.
func (l *loader) file(path string) layer {
	flat, err := readYAML(path)
	if err != nil {
		l.fileProblems = append(l.fileProblems, fmt.Errorf("%s: %w", fileSource(path), err))
		return nil
	}
	source, out := fileSource(path), layer{}
	for _, name := range slices.Sorted(maps.Keys(flat)) {
		_, isDefault := strings.CutPrefix(name, TopicDefault+".")
		switch {
		case flat[name] == nil && isSection(name): // its entries are commented out
		case name == TopicDefault:
			l.fileProblems = append(l.fileProblems, out.addList(flat[name], source)...)
		case name == TopicPatterns:
			patterns, problems := l.patternsFrom(flat[name], source)
			l.patterns, l.fileProblems = patterns, append(l.fileProblems, problems...)
		case isDefault || find(name) != nil:
			text, err := textOf(name, flat[name])
			if err != nil {
				l.fileProblems = append(l.fileProblems, &ValueError{Key: name, Value: shown(flat[name]), Source: source,
					Reason: err.Error()})
				continue
			}
			out[name] = given{besideFile(name, text, path), source}
		default:
			near := cmp.Or(FromKafkaValue(name, shown(flat[name])), nearest.Name(name, append(keyNames(), TopicDefault, TopicPatterns)))
			l.fileProblems = append(l.fileProblems, &UnknownKeyError{Key: name, Nearest: near, Source: source})
		}
	}
	return out
}

// FileDir begins a path in the file that is relative to the file's own directory, rather than to the working directory.
const FileDir = "${config-dir}/"

// besideFile resolves [FileDir] in the value of a key that is a path.
func besideFile(name, text, file string) string {
	rest, relative := strings.CutPrefix(text, FileDir)
	if row := find(name); !relative || row == nil || (row.Kind != File && row.Kind != Dir) {
		return text
	}
	return filepath.Join(filepath.Dir(file), rest)
}

// addList adds topic defaults that the file gives as a list.
func (l layer) addList(v any, source Source) (problems []error) {
	items, ok := v.([]any)
	if !ok {
		return []error{&ValueError{Key: TopicDefault, Value: shown(v), Source: source,
			Reason: "expected a map, or a list of NAME=VALUE"}}
	}
	pairs := make([]string, len(items))
	for i, item := range items {
		pairs[i] = shown(item)
	}
	return l.addPairs(pairs, source)
}

// textOf converts a value of the file to the text of a flag.
func textOf(name string, v any) (string, error) {
	items, isList := v.([]any)
	if row := find(name); row == nil || row.Kind != List || !isList {
		return scalar(v)
	}
	texts := make([]string, len(items))
	for i, item := range items {
		text, err := scalar(item)
		if err != nil && item != nil { // an empty item keeps its position
			return "", err
		}
		texts[i] = text
	}
	return strings.Join(texts, ","), nil
}

// scalar converts a YAML value to text that means the same.
func scalar(v any) (string, error) {
	switch v := v.(type) {
	case string:
		return v, nil
	case float64: // Helm writes large integers as 1.048576e+06
		return strconv.FormatFloat(v, 'f', -1, 64), nil
	case bool, int, int64, uint64:
		return fmt.Sprint(v), nil
	case nil:
		return "", errors.New("expected a value")
	}
	return "", errors.New("expected one value, not a list or a map")
}

// shown writes a value of the file for an error.
func shown(v any) string {
	switch v.(type) {
	case nil:
		return ""
	case []any:
		return "[...]"
	case map[string]any, map[any]any:
		return "{...}"
	}
	return fmt.Sprint(v)
}

// isSection reports whether a name is no key itself but holds others.
func isSection(name string) bool {
	return name == TopicDefault || name == TopicPatterns ||
		(find(name) == nil && slices.ContainsFunc(keyNames(), func(key string) bool { return strings.HasPrefix(key, name+".") }))
}

// readYAML returns the values of a file by their dotted names. All documents of the file count.
func readYAML(path string) (map[string]any, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	flat := map[string]any{}
	for documents := yaml.NewDecoder(bytes.NewReader(text)); ; {
		var document yaml.Node
		if err := documents.Decode(&document); errors.Is(err, io.EOF) {
			return flat, nil
		} else if before, _, ok := bytes.Cut(text, []byte("\n\t")); err != nil && ok {
			return nil, fmt.Errorf("%w (line %d is indented with a tab; YAML takes only spaces)", err, bytes.Count(before, []byte("\n"))+2)
		} else if err != nil && bytes.ContainsRune(text, '\u00a0') {
			return nil, fmt.Errorf("%w (the file has no-break spaces, which YAML does not take for spaces)", err)
		} else if err != nil {
			return nil, err
		}
		root := document.Content[0]
		if root.Kind != yaml.MappingNode && root.Tag != "!!null" {
			return nil, fmt.Errorf("line %d: expected YAML with lines of KEY: VALUE, not a list or KEY=VALUE; "+
				"'tidemark config convert' translates Kafka's server.properties", root.Line)
		}
		keepText(root, "")
		var fields map[string]any
		if err := root.Decode(&fields); err != nil {
			return nil, err
		}
		if err := flatten(flat, "", fields); err != nil {
			return nil, err
		}
	}
}

var leadingZero = regexp.MustCompile(`^[-+]?0\d+$`)

// keepText keeps YAML from converting what would then mean something else than in a flag: the directory 2026.10 or 2026-01-31,
// and the number 010.
func keepText(n *yaml.Node, name string) {
	row := find(name)
	isText := name == patternKey || (row != nil && !slices.Contains([]Kind{Number, Size, Duration, Ratio}, row.Kind))
	if n.Kind == yaml.ScalarNode && slices.Contains([]string{"!!int", "!!float", "!!bool", "!!timestamp"}, n.Tag) &&
		(isText || n.Tag == "!!timestamp" || leadingZero.MatchString(n.Value)) {
		n.Tag = "!!str"
	}
	for i, child := range n.Content {
		if n.Kind != yaml.MappingNode {
			keepText(child, "")
		} else if i%2 == 1 {
			keepText(child, strings.TrimPrefix(name+"."+n.Content[i-1].Value, "."))
		}
	}
}

// flatten adds nested maps under dotted names. A name that comes twice with different values is an error.
func flatten(out map[string]any, prefix string, fields map[string]any) error {
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		value := fields[name]
		if nested, ok := value.(map[string]any); ok {
			if err := flatten(out, prefix+name+".", nested); err != nil {
				return err
			}
			if len(nested) > 0 {
				continue
			}
			value = nil
		}
		if before, twice := out[prefix+name]; twice && fmt.Sprint(before) != fmt.Sprint(value) {
			return fmt.Errorf("%s%s is set twice", prefix, name)
		}
		out[prefix+name] = value
	}
	return nil
}
