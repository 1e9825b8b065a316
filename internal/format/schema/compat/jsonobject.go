package compat

import (
	"maps"
	"slices"
	"strconv"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

func restrictsObjects(s *jsonschema.Schema) bool {
	return len(s.Properties)+len(s.PatternProperties)+len(s.Required)+len(s.Dependencies)+len(s.DependentRequired)+len(s.DependentSchemas) > 0 ||
		otherProperties(s) != nil || s.PropertyNames != nil || s.MinProperties != nil || s.MaxProperties != nil
}

func restrictsArrays(s *jsonschema.Schema) bool {
	first, rest := itemsOf(s)
	return len(first) > 0 || rest != nil || s.UniqueItems || s.Contains != nil || s.MinItems != nil || s.MaxItems != nil
}

// asSchema returns the schema of a keyword that may also be a boolean.
func asSchema(keyword any) *jsonschema.Schema {
	if keyword == false {
		return nothing
	}
	s, _ := keyword.(*jsonschema.Schema)
	return s
}

// otherProperties returns the schema of the properties that s does not name.
func otherProperties(s *jsonschema.Schema) *jsonschema.Schema {
	if s.AdditionalProperties != nil {
		return asSchema(s.AdditionalProperties)
	}
	return s.UnevaluatedProperties
}

// propertyOf returns the schema that applies to a property.
func (c *jsonCheck) propertyOf(s *jsonschema.Schema, name string) *jsonschema.Schema {
	if property := s.Properties[name]; property != nil {
		return property
	}
	c.steps += len(s.PatternProperties)
	if c.exhausted() {
		return nil
	}
	patterns := patternsOf(s)
	for _, text := range slices.Sorted(maps.Keys(patterns)) {
		if c.exhausted() {
			return nil
		}
		if patterns[text].MatchString(name) {
			return s.PatternProperties[patterns[text]]
		}
	}
	return otherProperties(s)
}

func setOf(names []string) map[string]bool {
	set := make(map[string]bool, len(names))
	for _, name := range names {
		set[name] = true
	}
	return set
}

func patternsOf(s *jsonschema.Schema) map[string]jsonschema.Regexp {
	patterns := map[string]jsonschema.Regexp{}
	for pattern := range s.PatternProperties {
		patterns[pattern.String()] = pattern
	}
	return patterns
}

func (c *jsonCheck) object(reader, writer *jsonschema.Schema, path string) []string {
	problems := countProblems(path, "Properties", reader.MinProperties, writer.MinProperties, reader.MaxProperties, writer.MaxProperties)
	names := slices.AppendSeq(slices.Collect(maps.Keys(reader.Properties)), maps.Keys(writer.Properties))
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		problems = append(problems, c.property(c.propertyOf(reader, name), c.propertyOf(writer, name), path+"/properties/"+name)...)
	}
	required := setOf(writer.Required)
	for _, name := range reader.Required {
		// A default stands in for a missing value, as in other registries.
		hasDefault := reader.Properties[name] != nil && reader.Properties[name].Default != nil
		if !hasDefault && !required[name] {
			problems = append(problems, problem(path+"/required", "the reader requires %q, and the writer does not; make it optional or give it a default", name)...)
		}
	}
	problems = append(problems, c.patternProperties(reader, writer, path+"/patternProperties/")...)
	problems = append(problems, c.accepts(otherProperties(reader), otherProperties(writer), path+"/additionalProperties")...)
	problems = append(problems, c.accepts(reader.PropertyNames, writer.PropertyNames, path+"/propertyNames")...)
	return append(problems, c.dependencies(reader, writer, path+"/dependencies/")...)
}

func (c *jsonCheck) property(reader, writer *jsonschema.Schema, path string) []string {
	problems := c.accepts(reader, writer, path)
	switch {
	case len(problems) == 0:
		return nil
	case writer == nil:
		return problem(path, "the writer does not declare this property and is open, so its records may hold any value there. "+
			`To add properties, start the subject with "additionalProperties": false, or set its compatibility to FORWARD or NONE`)
	case reader == nothing:
		return problem(path, `the reader does not declare this property and has "additionalProperties": false`)
	}
	return problems
}

func (c *jsonCheck) patternProperties(reader, writer *jsonschema.Schema, path string) []string {
	read, written := patternsOf(reader), patternsOf(writer)
	of := func(s *jsonschema.Schema, pattern jsonschema.Regexp) *jsonschema.Schema {
		if pattern == nil {
			return otherProperties(s)
		}
		return s.PatternProperties[pattern]
	}
	all := maps.Clone(read)
	maps.Copy(all, written)
	var problems []string
	for _, text := range slices.Sorted(maps.Keys(all)) {
		problems = append(problems, c.accepts(of(reader, read[text]), of(writer, written[text]), path+text)...)
	}
	return problems
}

// dependenciesOf returns what the presence of a property requires, in the keywords of any draft.
func dependenciesOf(s *jsonschema.Schema) (names map[string][]string, schemas map[string]*jsonschema.Schema) {
	names, schemas = map[string][]string{}, map[string]*jsonschema.Schema{}
	maps.Copy(names, s.DependentRequired)
	maps.Copy(schemas, s.DependentSchemas)
	for name, dependency := range s.Dependencies {
		if required, ok := dependency.([]string); ok {
			names[name] = required
		} else {
			schemas[name] = asSchema(dependency)
		}
	}
	return names, schemas
}

func (c *jsonCheck) dependencies(reader, writer *jsonschema.Schema, path string) []string {
	readNames, readSchemas := dependenciesOf(reader)
	writtenNames, writtenSchemas := dependenciesOf(writer)
	always := setOf(writer.Required)
	var problems []string
	for _, name := range slices.Sorted(maps.Keys(readNames)) {
		c.steps += len(readNames[name])
		written := setOf(writtenNames[name])
		for _, required := range readNames[name] {
			if !written[required] && !always[required] {
				problems = append(problems, problem(path+name, "the reader requires %q with it, and the writer does not", required)...)
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(readSchemas)) {
		problems = append(problems, c.accepts(readSchemas[name], writtenSchemas[name], path+name)...)
	}
	return problems
}

// itemsOf returns the schemas of an array's first items and of the rest, in the keywords of any draft.
func itemsOf(s *jsonschema.Schema) (first []*jsonschema.Schema, rest *jsonschema.Schema) {
	first, rest = s.PrefixItems, s.Items2020
	switch items := s.Items.(type) {
	case *jsonschema.Schema:
		rest = items
	case []*jsonschema.Schema:
		first, rest = items, asSchema(s.AdditionalItems)
	}
	if rest == nil {
		rest = s.UnevaluatedItems
	}
	return first, rest
}

func (c *jsonCheck) array(reader, writer *jsonschema.Schema, path string) []string {
	problems := countProblems(path, "Items", reader.MinItems, writer.MinItems, reader.MaxItems, writer.MaxItems)
	if reader.UniqueItems && !writer.UniqueItems {
		problems = append(problems, problem(path+"/uniqueItems", "the writer allows repeated items")...)
	}
	if reader.Contains != nil {
		if writer.Contains == nil || len(c.accepts(reader.Contains, writer.Contains, path)) > 0 {
			problems = append(problems, problem(path+"/contains", "the writer does not require the item that the reader does")...)
		}
		problems = append(problems, countProblems(path, "Contains", reader.MinContains, writer.MinContains, reader.MaxContains, writer.MaxContains)...)
	}
	readFirst, readRest := itemsOf(reader)
	writtenFirst, writtenRest := itemsOf(writer)
	item := func(first []*jsonschema.Schema, rest *jsonschema.Schema, i int) *jsonschema.Schema {
		if i < len(first) {
			return first[i]
		}
		return rest
	}
	for i := range max(len(readFirst), len(writtenFirst)) {
		at := path + "/items/" + strconv.Itoa(i)
		problems = append(problems, c.accepts(item(readFirst, readRest, i), item(writtenFirst, writtenRest, i), at)...)
	}
	return append(problems, c.accepts(readRest, writtenRest, path+"/items")...)
}
