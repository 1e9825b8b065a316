package schema

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"unicode"
)

// avroCheck finds what the specification forbids and the library accepts, and other readers would therefore fail on.
type avroCheck struct {
	defined   map[string]bool // by full name
	nameBytes int
	flaw      error // the first
}

var avroPrimitives = []string{"null", "boolean", "int", "long", "float", "double", "bytes", "string"}

func (c *avroCheck) refuse(format string, args ...any) {
	if c.flaw == nil {
		c.flaw = fmt.Errorf(format, args...)
	}
}

func (c *avroCheck) walk(schema any, namespace string) {
	c.nameBytes += len(namespace)
	if c.nameBytes > maxNameBytes {
		return
	}
	switch schema := schema.(type) {
	case string:
		c.use(schema, namespace)
	case []any:
		for _, branch := range schema {
			c.walk(branch, namespace)
		}
	case map[string]any:
		c.walkObject(schema, namespace)
	}
}

func (c *avroCheck) use(name, namespace string) {
	switch {
	case slices.Contains(avroPrimitives, name), c.defined[strings.TrimPrefix(name, ".")], c.defined[namespace+"."+name]:
	case slices.Contains(avroTypeNames, name):
		c.refuse(`%[1]q is no name of a type; write {"type": %[1]q, ...} in its place, with its attributes inside`, name)
	default:
		c.refuse("the type %.200q is not defined before its use", name)
	}
}

func (c *avroCheck) walkObject(object map[string]any, namespace string) {
	kind, isName := object["type"].(string)
	switch kind {
	case "array":
		c.walk(object["items"], namespace)
	case "map":
		c.walk(object["values"], namespace)
	case "fixed":
		c.define(object, namespace)
		if _, isNumber := object["size"].(json.Number); !isNumber {
			c.refuse("the size of a fixed must be a number")
		}
	case "enum":
		c.define(object, namespace)
		symbols, _ := object["symbols"].([]any)
		for _, symbol := range symbols {
			c.checkName(symbol)
		}
	case "record", "error":
		c.walkFields(object, c.define(object, namespace))
	default:
		if !isName {
			c.refuse(`the "type" of an object that is no field must be a name`)
		}
		c.walk(object["type"], namespace)
	}
}

func (c *avroCheck) walkFields(record map[string]any, namespace string) {
	fields, isList := record["fields"].([]any)
	if !isList {
		c.refuse(`a record needs a list of "fields"`)
	}
	for _, field := range fields {
		field, _ := field.(map[string]any)
		c.checkName(field["name"])
		aliases, _ := field["aliases"].([]any) // those of a type that is defined in the field itself
		c.nameBytes += len(aliases) * len(namespace)
		c.walk(field["type"], namespace)
	}
}

// define returns the namespace of a named type.
func (c *avroCheck) define(object map[string]any, enclosing string) string {
	name, namespace := splitAvroName(object, enclosing)
	c.checkName(name)
	// Namespaces are often made of topic names, and Java's parser long took any.
	if strings.ContainsFunc(namespace, func(r rune) bool { return !inAvroName(r) && r != '-' && r != '.' }) {
		c.refuse("the namespace %.200q may have only letters, digits, dots, _ and -", namespace)
	}
	aliases, _ := object["aliases"].([]any)
	c.nameBytes += (1 + len(aliases)) * len(namespace)
	c.defined[strings.TrimPrefix(namespace+"."+name, ".")] = true
	return namespace
}

func inAvroName(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) || r == '_' }

// checkName admits the letters of all scripts, as Java's and Python's parsers do.
func (c *avroCheck) checkName(value any) {
	name, _ := value.(string)
	if name == "" || strings.IndexFunc(name, unicode.IsDigit) == 0 || strings.ContainsFunc(name, func(r rune) bool { return !inAvroName(r) }) {
		c.refuse("the name %.200q may have only letters, digits and _, and cannot begin with a digit", name)
	}
}
