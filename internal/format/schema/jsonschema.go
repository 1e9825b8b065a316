package schema

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"path"
	"strings"
	"sync"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

// jsonBase is the base of relative references in a JSON Schema without $id.
const jsonBase = "registry:///"

// maxSubschemas bounds a JSON Schema with its references. The time to compile grows with the square of their number.
const maxSubschemas = 5000

func (s *Schema) parseJSON(dependencies []dependency) error {
	document, err := decodeJSON(s.Text)
	if err != nil {
		return err
	}
	s.normal = encodeJSON(document)
	s.Text = compactJSON(s.Text)
	s.validators = &sync.Pool{}

	// Other registries take the keywords of draft 4, such as a boolean exclusiveMinimum, from a schema that names no draft.
	var first error
	for _, draft := range []*jsonschema.Draft{jsonschema.Draft7, jsonschema.Draft4} {
		var patterns patternSet
		compiler := jsonschema.NewCompiler()
		compiler.UseRegexpEngine(func(text string) (jsonschema.Regexp, error) { return patterns.compile(text) })
		s.JSON, err = compileJSON(compiler, draft, s.Text, dependencies)
		if err == nil {
			s.noteFlaw(first)
			s.jsonDraft = draft
			s.patternBytes = patterns.bytes
			return nil
		}
		first = cmp.Or(first, err)
	}
	return first
}

func compileJSON(compiler *jsonschema.Compiler, draft *jsonschema.Draft, text string, dependencies []dependency) (*jsonschema.Schema, error) {
	loader := &referenceLoader{dependencies: dependencies}
	document, err := loader.decode(text)
	if err != nil {
		return nil, err
	}
	compiler.DefaultDraft(draft)
	compiler.UseLoader(loader)
	const root = jsonBase + "-"
	if err := compiler.AddResource(root, document); err != nil {
		return nil, err
	}
	compiled, err := compiler.Compile(root)
	if err != nil {
		return nil, errors.New(strings.NewReplacer(root, "", jsonBase, "").Replace(firstCauses(err).Error()))
	}
	return compiled, nil
}

// firstCauses cuts the tree of a schema's faults to a size that can be printed.
func firstCauses(err error) error {
	invalid, ok := errors.AsType[*jsonschema.SchemaValidationError](err)
	if !ok {
		return err
	}
	left := 20
	var cut func(*jsonschema.ValidationError)
	cut = func(e *jsonschema.ValidationError) {
		e.Causes = e.Causes[:min(len(e.Causes), max(left, 1))]
		left -= len(e.Causes)
		for _, cause := range e.Causes {
			cut(cause)
		}
	}
	if broken, ok := errors.AsType[*jsonschema.ValidationError](invalid.Err); ok {
		cut(broken)
	}
	return err
}

// locationBytes returns about how long the locations of all values within one are. scope is the length of its own.
func locationBytes(value any, scope int) int {
	const levelBytes = 8
	total := scope
	switch value := value.(type) {
	case []any:
		for _, item := range value {
			total += locationBytes(item, scope+levelBytes)
		}
	case map[string]any:
		for _, key := range []string{"$id", "id"} {
			id, _ := value[key].(string)
			scope += len(id)
		}
		for key, member := range value {
			total += locationBytes(member, scope+len(key)+levelBytes)
		}
	}
	return total
}

// referenceLoader answers $ref from a schema's references alone. It replaces the library's loader, which reads files.
type referenceLoader struct {
	dependencies []dependency
	loads        int
	subschemas   int
	nameBytes    int
}

func (l *referenceLoader) decode(text string) (any, error) {
	document, err := decodeJSON(text)
	l.subschemas += countObjects(document)
	if l.subschemas > maxSubschemas {
		return nil, fmt.Errorf("it has more than %d objects and booleans, with its references", maxSubschemas)
	}
	l.nameBytes += locationBytes(document, 0)
	if l.nameBytes > maxNameBytes {
		return nil, errLongNames
	}
	return document, err
}

// Load implements jsonschema.URLLoader. A relative name matches the end of the URL, which the library has resolved against $id.
func (l *referenceLoader) Load(location string) (any, error) {
	// A relative $ref can lead back to the same reference under ever longer URLs.
	l.loads++
	if l.loads > 2*len(l.dependencies)+1 {
		return nil, errors.New("references are reached by too many different URLs")
	}
	unescaped, _ := url.PathUnescape(location)
	var best *Schema
	longest := 0
	for _, d := range l.dependencies {
		name, _, _ := strings.Cut(d.name, "#")
		if name == location {
			return l.decode(d.Text)
		}
		suffix := path.Clean("/" + name)
		if len(suffix) > longest && (strings.HasSuffix(location, suffix) || strings.HasSuffix(unescaped, suffix)) {
			best, longest = d.Schema, len(suffix)
		}
	}
	if best == nil {
		return nil, errors.New("no reference has this name, and the registry fetches no URL")
	}
	return l.decode(best.Text)
}
