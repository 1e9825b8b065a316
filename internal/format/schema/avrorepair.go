package schema

import (
	"encoding/json"
	"math"
	"slices"
)

// eachAvroObject calls visit for each type and field of a decoded schema that is written as an object.
func eachAvroObject(schema any, visit func(map[string]any)) {
	switch schema := schema.(type) {
	case []any:
		for _, member := range schema {
			eachAvroObject(member, visit)
		}
	case map[string]any:
		visit(schema)
		for _, key := range []string{"type", "items", "values", "fields"} {
			eachAvroObject(schema[key], visit)
		}
	}
}

func wholeNumber(value any) (int64, bool) {
	number, _ := value.(json.Number)
	n, err := number.Int64()
	return n, err == nil
}

// dropInvalidDecimal leaves the underlying type of a decimal that the specification says to ignore, and the library refuses.
func dropInvalidDecimal(object map[string]any) {
	const mostDigits = 1 << 16 // the library's limit
	if object["logicalType"] != "decimal" {
		return
	}
	precision, _ := wholeNumber(object["precision"])
	scale, hasScale := wholeNumber(object["scale"])
	valid := precision > 0 && precision <= mostDigits && scale >= 0 && scale <= precision && (hasScale || object["scale"] == nil)
	if size, fixed := wholeNumber(object["size"]); fixed && float64(precision) > (8*float64(size)-1)*math.Log10(2) {
		valid = false
	}
	if !valid {
		delete(object, "logicalType")
		delete(object, "precision")
		delete(object, "scale")
	}
}

// dropInvalidAttributes removes what the parsers of other registries have let pass: defaults that are plainly of another type,
// malformed aliases, and the attributes that no reader needs.
func dropInvalidAttributes(object map[string]any) {
	delete(object, "doc")
	delete(object, "order")
	aliases, isList := object["aliases"].([]any)
	if !isList || slices.ContainsFunc(aliases, func(alias any) bool { _, text := alias.(string); return !text }) {
		delete(object, "aliases")
	}
	value := object["default"]
	symbols, isEnum := object["symbols"].([]any)
	symbol, _ := value.(string)
	if (isEnum && !slices.Contains(symbols, any(symbol))) || (!isEnum && !mayBeDefault(object["type"], value)) {
		delete(object, "default")
	}
}

// mayBeDefault compares only the outermost type, and passes a name that it would have to look up.
func mayBeDefault(schema, value any) bool {
	switch schema := schema.(type) {
	case []any:
		return slices.ContainsFunc(schema, func(branch any) bool { return mayBeDefault(branch, value) })
	case map[string]any:
		return mayBeDefault(schema["type"], value)
	}
	name, _ := schema.(string)
	var kinds []string
	switch value.(type) {
	case nil:
		return name == "null"
	case bool:
		return name == "boolean"
	case json.Number:
		_, whole := wholeNumber(value)
		return name == "float" || name == "double" || (whole && (name == "int" || name == "long"))
	case []any:
		return name == "array"
	case string:
		kinds = []string{"string", "bytes", "enum", "fixed"}
	case map[string]any:
		kinds = []string{"map", "record", "error"}
	}
	return slices.Contains(kinds, name) || !slices.Contains(avroTypeNames, name)
}

func dropDefault(object map[string]any) { delete(object, "default") }
