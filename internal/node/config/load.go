package config

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/tidemark-io/tidemark/internal/base/nearest"
	"github.com/tidemark-io/tidemark/internal/base/units"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicview"
)

// FileKey is the flag, and with TIDEMARK_CONFIG the variable, that names the file.
const FileKey = "config"

// Sources are where a configuration comes from.
type Sources struct {
	// Flags are the flags that were given, by key, with their values in the order given. Of several values the last one
	// counts, except that all count for [TopicDefault] and for a key of kind [List]. [FileKey] names the file.
	Flags map[string][]string
	// Environ is the environment as os.Environ returns it. Variables that are empty or do not begin with TIDEMARK_ are
	// ignored, except that OTEL_EXPORTER_OTLP_TRACES_ENDPOINT and OTEL_EXPORTER_OTLP_ENDPOINT set trace-endpoint when
	// TIDEMARK_TRACE_ENDPOINT does not.
	Environ []string
}

// Source says where a value was given.
type Source string

// DefaultSource is the source of a value that was not set.
const DefaultSource Source = "default"

func fileSource(path string) Source { return Source("file " + path) }
func envSource(name string) Source  { return Source("environment " + name) }
func flagSource(name string) Source { return Source("flag --" + name) }

// Value is one key of a loaded configuration.
type Value struct {
	Key string `json:"key"`
	// Value is the value in force, with secrets hidden.
	Value  string `json:"value"`
	Source Source `json:"source"`
}

// Loaded is a configuration with the source of each value.
type Loaded struct {
	// Server holds the values in force.
	Server Server
	// Values holds every key in the order of [Definitions], then the topic defaults in the order of their names, then the
	// topic patterns in theirs.
	Values []Value
	// Warnings are about variables that were ignored and values that are legal but implausible. Callers should show them.
	Warnings []string
}

// given is a value in one source.
type given struct {
	text   string
	source Source
}

// layer is the content of one source: keys of the table, and topic-default.NAME.
type layer map[string]given

// Load reads all sources. The error joins an [*UnknownKeyError] or a [*ValueError] for every problem, in the order file,
// environment, flags, or says why the file cannot be read.
func Load(src Sources) (*Loaded, error) {
	l := loader{environ: src.Environ}
	flags, env := l.flags(src.Flags), l.environment(src.Environ)
	path, err := expandHome(l.path(src), src.Environ)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", fileSource(l.path(src)), err)
	}
	var inFile layer
	if path != "" {
		inFile = l.file(path)
	}
	loaded := l.merge(inFile, env, flags)
	if err := loaded.deriveMetaURL(); err != nil {
		l.valueProblems = append(l.valueProblems, err)
	}
	loaded.clusterDefaults()
	loaded.Server.TopicPatterns = l.patterns
	for _, p := range l.patterns {
		loaded.Values = append(loaded.Values, patternValues(p, fileSource(path))...)
	}
	if problems := slices.Concat(l.fileProblems, l.envProblems, l.flagProblems, l.valueProblems); len(problems) > 0 {
		return nil, errors.Join(problems...)
	}
	loaded.Warnings = l.warnings
	return loaded, nil
}

// loader collects problems by source, and what only the file can set.
type loader struct {
	environ  []string
	warnings []string
	patterns []topicview.TopicPattern

	fileProblems, envProblems, flagProblems, valueProblems []error
}

// path finds the file to read: the flag before the environment.
func (l *loader) path(src Sources) string {
	if given := src.Flags[FileKey]; len(given) > 0 {
		return given[len(given)-1]
	}
	return getenv(src.Environ, envName(FileKey))
}

func (l *loader) flags(flags map[string][]string) layer {
	out := layer{}
	for _, name := range slices.Sorted(maps.Keys(flags)) {
		source, values := flagSource(name), flags[name]
		switch {
		case name == FileKey || len(values) == 0:
		case name == TopicDefault:
			l.flagProblems = append(l.flagProblems, out.addPairs(values, source)...)
		case find(name) == nil:
			names := append(keyNames(), TopicDefault, FileKey)
			l.flagProblems = append(l.flagProblems, &UnknownKeyError{Key: name, Nearest: nearest.Name(name, names), Source: source})
		case find(name).Kind == List:
			out[name] = given{strings.Join(values, ","), source}
		default:
			out[name] = given{values[len(values)-1], source}
		}
	}
	return out
}

// addPairs adds topic defaults written as NAME=VALUE.
func (l layer) addPairs(pairs []string, source Source) (problems []error) {
	for _, pair := range pairs {
		name, value, ok := strings.Cut(strings.TrimSpace(pair), "=")
		if !ok || name == "" {
			problems = append(problems, &ValueError{Key: TopicDefault, Value: pair, Source: source, Reason: "expected NAME=VALUE"})
			continue
		}
		l[TopicDefault+"."+name] = given{value, source}
	}
	return problems
}

// merge lays stronger sources over weaker ones and parses the values in force.
func (l *loader) merge(layers ...layer) *Loaded {
	all := layer{}
	for _, from := range layers {
		maps.Copy(all, from)
	}
	out := &Loaded{Server: Server{TopicDefaults: map[string]string{}}}
	for i := range table {
		out.Values = append(out.Values, l.read(&table[i], &out.Server, all))
	}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if setting, ok := strings.CutPrefix(name, TopicDefault+"."); ok {
			g := all[name]
			text, err := l.expand(setting, g.text)
			if err != nil {
				l.valueProblems = append(l.valueProblems, &ValueError{Key: name, Value: g.text, Source: g.source, Reason: err.Error()})
			}
			out.Server.TopicDefaults[setting] = text
			out.Values = append(out.Values, Value{Key: name, Value: text, Source: g.source})
		}
	}
	if limit := out.Server.MemoryLimit; limit > 0 && limit < leastMemory {
		l.warnings = append(l.warnings, fmt.Sprintf("memory-limit is %d bytes; a server needs at least %s", limit, units.FormatSize(leastMemory)))
	}
	return out
}

// leastMemory is about what an idle server takes. Below it the garbage collector never rests.
const leastMemory = 32 << 20

// expand converts the units in the value of a setting that is a plain number, and questions an implausible one.
func (l *loader) expand(name, text string) (string, error) {
	if doubt := units.QuestionSetting(name, text); doubt != "" {
		l.warnings = append(l.warnings, doubt)
	}
	return units.ExpandSetting(name, text)
}

// read sets one key of the table.
func (l *loader) read(row *key, s *Server, all layer) Value {
	g, has := all[row.Key]
	if !has {
		_ = row.set(s, row.defaultText) // as above the table: a default parses
		return Value{Key: row.Key, Value: row.show(s), Source: DefaultSource}
	}
	text, err := l.prepare(row, strings.TrimSpace(g.text))
	if err == nil {
		err = row.set(s, text)
	}
	if err != nil {
		if row.secret && row.Kind != URL {
			g.text = hidden
		} else if row.secret {
			g.text = hideInURL(g.text)
		}
		l.valueProblems = append(l.valueProblems, &ValueError{Key: row.Key, Value: g.text, Source: g.source, Reason: err.Error()})
	}
	return Value{Key: row.Key, Value: row.show(s), Source: g.source}
}

// prepare does for a value what all keys of its kind share.
func (l *loader) prepare(row *key, text string) (string, error) {
	switch row.Kind {
	case Dir, File:
		return expandHome(text, l.environ)
	case Number:
		return l.expand(row.Key, text)
	case Duration:
		usual, _ := units.ParseDuration(row.Default)
		if ms, err := strconv.ParseInt(text, 10, 32); err == nil && ms > 0 && ms*500 <= usual.Milliseconds() {
			l.warnings = append(l.warnings, fmt.Sprintf("%s is %d milliseconds, far below the default of %s; write %dms or %ds",
				row.Key, ms, row.Default, ms, ms))
		}
	}
	return text, nil
}

func find(name string) *key {
	for i := range table {
		if table[i].Key == name {
			return &table[i]
		}
	}
	return nil
}

func keyNames() []string {
	names := make([]string, len(table))
	for i := range table {
		names[i] = table[i].Key
	}
	return names
}
