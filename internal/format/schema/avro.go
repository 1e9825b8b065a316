package schema

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/avro"

	"github.com/tidemark-io/tidemark/internal/format/schema/avrotype"
)

// anyAvroName leaves the check of names to avroCheck.
var anyAvroName = avro.WithLaxNames(func(string) error { return nil })

func (s *Schema) parseAvro(dependencies []dependency) error {
	value, err := decodeJSON(s.Text)
	if err != nil {
		return err
	}
	sizes := avroSizes{}
	check := avroCheck{defined: map[string]bool{}}
	for _, d := range dependencies {
		imported, _ := decodeJSON(d.Text) // it was parsed before
		sizes.of(imported)
		check.walk(imported, "")
	}
	check.flaw = nil
	check.walk(value, "")
	if check.nameBytes > maxNameBytes {
		return errLongNames
	}
	normal := normalizeAvro(value, "")
	s.normal = encodeJSON(normal)
	s.Text = compactJSON(s.Text)
	if _, primitive := normal.(string); primitive {
		s.Text = s.normal
	}
	if sizes.of(value) > maxAvroTypes {
		return fmt.Errorf("it has more than %d types, with each use of a record counted in full", maxAvroTypes)
	}
	s.noteFlaw(check.flaw)

	parsed, err := s.compileAvro(value, dependencies)
	if err != nil {
		return err
	}
	s.AvroType, err = avrotype.Resolve(parsed)
	if err == nil {
		s.Avro = parsed
	}
	return err
}

// compileAvro takes more and more out of a decoded schema until the library accepts it. None of that bears on how values are encoded.
func (s *Schema) compileAvro(value any, dependencies []dependency) (*avro.Schema, error) {
	var cache avro.SchemaCache
	known := map[string]bool{}
	for _, d := range dependencies {
		if known[d.normal] {
			continue
		}
		known[d.normal] = true
		if _, err := cache.Parse(d.avroText, anyAvroName); err != nil {
			return nil, fmt.Errorf("reference %q: %w", d.name, err)
		}
	}
	s.avroText = s.Text
	parsed, err := cache.Parse(s.avroText, anyAvroName)
	if err == nil {
		return parsed, nil
	}
	for _, repair := range []func(map[string]any){dropInvalidDecimal, dropInvalidAttributes, dropDefault} {
		eachAvroObject(value, repair)
		s.avroText = encodeJSON(value)
		parsed, err = cache.Parse(s.avroText, anyAvroName)
		if err == nil {
			break
		}
		s.noteFlaw(err) // only after the first repair, which the specification itself asks for
	}
	return parsed, err
}

var avroTypeNames = []string{
	"null", "boolean", "int", "long", "float", "double", "bytes", "string", "record", "error", "enum", "fixed", "array", "map",
}

// normalizeAvro returns a schema with each name and type in its shortest spelling. Unlike Avro's canonical form it keeps defaults,
// logical types and other properties, since readers depend on them. What is not valid is passed through.
func normalizeAvro(schema any, namespace string) any {
	switch schema := schema.(type) {
	case string:
		short, inside := strings.CutPrefix(schema, namespace+".")
		if inside && namespace != "" && !strings.Contains(short, ".") && !slices.Contains(avroTypeNames, short) {
			return short
		}
	case []any:
		branches := make([]any, len(schema))
		for i, branch := range schema {
			branches[i] = normalizeAvro(branch, namespace)
		}
		return branches
	case map[string]any:
		if inner, wraps := schema["type"]; wraps && len(schema) == 1 {
			return normalizeAvro(inner, namespace)
		}
		return normalizeAvroObject(maps.Clone(schema), namespace)
	}
	return schema
}

func normalizeAvroObject(object map[string]any, namespace string) map[string]any {
	switch object["type"] {
	case "array":
		object["items"] = normalizeAvro(object["items"], namespace)
	case "map":
		object["values"] = normalizeAvro(object["values"], namespace)
	case "enum", "fixed":
		normalizeAvroName(object, namespace)
	case "record", "error":
		namespace = normalizeAvroName(object, namespace)
		fields, _ := object["fields"].([]any)
		normal := make([]any, len(fields))
		for i, field := range fields {
			normal[i] = normalizeAvroField(field, namespace)
		}
		object["fields"] = normal
	}
	return object
}

func normalizeAvroField(field any, namespace string) any {
	object, ok := field.(map[string]any)
	if !ok {
		return field
	}
	object = maps.Clone(object)
	object["type"] = normalizeAvro(object["type"], namespace)
	if object["order"] == "ascending" {
		delete(object, "order")
	}
	return object
}

// normalizeAvroName gives a named type a short name, and a namespace only if that is not the enclosing one. It returns the
// type's namespace.
func normalizeAvroName(object map[string]any, enclosing string) string {
	name, namespace := splitAvroName(object, enclosing)
	object["name"] = name
	object["namespace"] = namespace
	if namespace == enclosing {
		delete(object, "namespace")
	}
	return namespace
}

// splitAvroName returns the short name and the namespace of a named type.
func splitAvroName(object map[string]any, enclosing string) (name, namespace string) {
	name, _ = object["name"].(string)
	if dot := strings.LastIndexByte(name, '.'); dot >= 0 {
		return name[dot+1:], name[:dot]
	}
	if own, ok := object["namespace"].(string); ok {
		return name, own
	}
	return name, enclosing
}

// ResolvedAvro returns the text of an Avro schema with the types that it refers to defined in it.
func (s *Schema) ResolvedAvro() (string, error) {
	if s.Avro == nil {
		return s.Text, nil
	}
	resolved, err := s.Avro.Root().Schema(anyAvroName)
	if err != nil {
		return "", err
	}
	return resolved.String(), nil
}
