package schema

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"

	"github.com/twmb/avro"
)

func (s *Schema) parseAvro(dependencies []dependency) error {
	value, err := decodeJSON(s.Text)
	if err != nil {
		return err
	}
	sizes := avroSizes{}
	for _, d := range dependencies {
		imported, _ := decodeJSON(d.Text) // it was parsed before
		sizes.of(imported)
	}
	if sizes.of(value) > maxAvroTypes {
		return fmt.Errorf("it has more than %d types, with each use of a record counted in full", maxAvroTypes)
	}
	normal := normalizeAvro(value, "")
	s.normal = encodeJSON(normal)
	s.Text = compactJSON(s.Text)
	if _, primitive := normal.(string); primitive {
		s.Text = s.normal
	}

	var cache avro.SchemaCache
	names := avro.WithLaxNames(checkAvroName)
	parsed := map[string]bool{}
	for _, d := range dependencies {
		if parsed[d.normal] {
			continue
		}
		parsed[d.normal] = true
		if _, err := cache.Parse(d.Text, names); err != nil {
			return fmt.Errorf("reference %q: %w", d.name, err)
		}
	}
	s.Avro, err = cache.Parse(s.Text, names)
	return err
}

// checkAvroName admits more than the specification does, as Java's parser long did: namespaces are often made of topic names.
func checkAvroName(name string) error {
	illegal := func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) && r != '_' && r != '-' }
	if name == "" || strings.ContainsFunc(name, illegal) {
		return fmt.Errorf("the name %q may have only letters, digits, _ and -", name)
	}
	return nil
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
	name, _ := object["name"].(string)
	namespace, own := object["namespace"].(string)
	if dot := strings.LastIndexByte(name, '.'); dot >= 0 {
		namespace, name = name[:dot], name[dot+1:]
	} else if !own {
		namespace = enclosing
	}
	object["name"] = name
	object["namespace"] = namespace
	if namespace == enclosing {
		delete(object, "namespace")
	}
	return namespace
}

// ResolvedAvro returns the text of an Avro schema with the types that it refers to defined in it.
func (s *Schema) ResolvedAvro() (string, error) {
	resolved, err := s.Avro.Root().Schema(avro.WithLaxNames(checkAvroName))
	if err != nil {
		return "", err
	}
	return resolved.String(), nil
}
