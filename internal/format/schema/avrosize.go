package schema

import "strings"

// maxAvroTypes bounds a schema with each use of a named type counted in full. A short text can double its size with each record,
// and filling in defaults takes that long.
const maxAvroTypes = 1_000_000

// avroSizes holds the expanded sizes of named types, by their names without namespace. That errs toward the larger size.
type avroSizes map[string]int

// of returns the expanded size of a decoded schema, or just over maxAvroTypes.
func (sizes avroSizes) of(schema any) int {
	size := 1
	switch schema := schema.(type) {
	case string:
		size = max(size, sizes[shortName(schema)])
	case []any:
		for _, member := range schema {
			size += sizes.of(member)
		}
	case map[string]any:
		for _, key := range []string{"type", "items", "values", "fields"} {
			if part, present := schema[key]; present {
				size += sizes.of(part)
			}
		}
		// Each object in a field's default is filled in on its own.
		size *= max(1, countObjects(schema["default"]))
		if name, named := schema["name"].(string); named && schema["fields"] != nil {
			sizes[shortName(name)] = max(sizes[shortName(name)], min(size, maxAvroTypes+1))
		}
	}
	return min(size, maxAvroTypes+1)
}

func shortName(name string) string { return name[strings.LastIndexByte(name, '.')+1:] }
