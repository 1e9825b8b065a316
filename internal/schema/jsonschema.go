package schema

import (
	"errors"
	"fmt"
	"net/url"
	"path"
	"strings"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

// jsonBase is the base of relative references in a JSON Schema without $id.
const jsonBase = "registry:///"

// maxSubschemas bounds a JSON Schema with its references. The time to compile grows with the square of their number.
const maxSubschemas = 5000

func (s *Schema) parseJSON(dependencies []dependency) error {
	loader := &referenceLoader{dependencies: dependencies}
	document, err := loader.decode(s.Text)
	if err != nil {
		return err
	}
	s.normal = encodeJSON(document)
	s.Text = compactJSON(s.Text)

	compiler := jsonschema.NewCompiler()
	compiler.DefaultDraft(jsonschema.Draft7)
	compiler.UseLoader(loader)
	const root = jsonBase + "-"
	if err := compiler.AddResource(root, document); err != nil {
		return err
	}
	s.JSON, err = compiler.Compile(root)
	if err != nil {
		return errors.New(strings.NewReplacer(root, "", jsonBase, "").Replace(err.Error()))
	}
	return nil
}

// referenceLoader answers $ref from a schema's references alone. It replaces the library's loader, which reads files.
type referenceLoader struct {
	dependencies []dependency
	loads        int
	subschemas   int
}

func (l *referenceLoader) decode(text string) (any, error) {
	document, err := decodeJSON(text)
	l.subschemas += countObjects(document)
	if l.subschemas > maxSubschemas {
		return nil, fmt.Errorf("it has more than %d objects and booleans, with its references", maxSubschemas)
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
