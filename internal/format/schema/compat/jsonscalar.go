package compat

import (
	"encoding/json"
	"math/big"
	"strings"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

// typeSet is a set of JSON types. A number is an integer or a fraction.
type typeSet uint8

const (
	nullType typeSet = 1 << iota
	booleanType
	integerType
	fractionType
	stringType
	arrayType
	objectType

	numberType = integerType | fractionType
	allTypes   = objectType<<1 - 1
)

var typeNames = []struct {
	name string
	set  typeSet
}{
	{"null", nullType}, {"boolean", booleanType}, {"number", numberType}, {"integer", integerType},
	{"string", stringType}, {"array", arrayType}, {"object", objectType},
}

func (t typeSet) String() string {
	var names []string
	for _, named := range typeNames {
		if t&named.set != 0 && (named.set != numberType || t&fractionType != 0) {
			names = append(names, named.name)
			t &^= named.set
		}
	}
	return strings.Join(names, " or ")
}

// typesOf returns the types that the keywords type, enum and const allow.
func typesOf(s *jsonschema.Schema) typeSet {
	var set typeSet
	if s.Types != nil {
		for _, name := range s.Types.ToStrings() {
			for _, named := range typeNames {
				if named.name == name {
					set |= named.set
				}
			}
		}
		return set
	}
	if valuesOf(s) == nil {
		return allTypes
	}
	for _, value := range valuesOf(s) {
		set |= typeOfValue(value)
	}
	return set
}

func typeOfValue(value any) typeSet {
	switch value := value.(type) {
	case bool:
		return booleanType
	case json.Number:
		if strings.ContainsAny(string(value), ".eE") {
			return numberType
		}
		return integerType
	case string:
		return stringType
	case []any:
		return arrayType
	case map[string]any:
		return objectType
	}
	return nullType
}

// scalarProblems compares the keywords for strings and numbers, as far as the writer has these types.
func scalarProblems(reader, writer *jsonschema.Schema, written typeSet, path string) []string {
	var problems []string
	if written&stringType != 0 {
		problems = countProblems(path, "Length", reader.MinLength, writer.MinLength, reader.MaxLength, writer.MaxLength)
		if reader.Pattern != nil && (writer.Pattern == nil || reader.Pattern.String() != writer.Pattern.String()) {
			problems = append(problems, problem(path+"/pattern", "the writer does not have the reader's pattern")...)
		}
	}
	if written&numberType == 0 {
		return problems
	}
	if !within(reader.Maximum, reader.ExclusiveMaximum, writer.Maximum, writer.ExclusiveMaximum, 1) {
		problems = append(problems, problem(path+"/maximum", "the writer allows larger numbers than the reader")...)
	}
	if !within(reader.Minimum, reader.ExclusiveMinimum, writer.Minimum, writer.ExclusiveMinimum, -1) {
		problems = append(problems, problem(path+"/minimum", "the writer allows smaller numbers than the reader")...)
	}
	if reader.MultipleOf != nil && (writer.MultipleOf == nil || !new(big.Rat).Quo(writer.MultipleOf, reader.MultipleOf).IsInt()) {
		problems = append(problems, problem(path+"/multipleOf", "the writer allows numbers that are no multiple of the reader's")...)
	}
	return problems
}

// within reports whether the writer's bounds imply the reader's. outward is 1 for upper bounds, and -1 for lower ones.
func within(reader, readerExclusive, writer, writerExclusive *big.Rat, outward int) bool {
	notBeyond := func(w, r *big.Rat) bool { return w != nil && w.Cmp(r) != outward }
	inside := func(w, r *big.Rat) bool { return w != nil && w.Cmp(r) == -outward }
	if reader != nil && !notBeyond(writer, reader) && !notBeyond(writerExclusive, reader) {
		return false
	}
	return readerExclusive == nil || inside(writer, readerExclusive) || notBeyond(writerExclusive, readerExclusive)
}

// countProblems compares a pair of keywords such as minItems and maxItems.
func countProblems(path, noun string, readerMin, writerMin, readerMax, writerMax *int) []string {
	var problems []string
	if readerMin != nil && *readerMin > 0 && (writerMin == nil || *writerMin < *readerMin) {
		problems = problem(path+"/min"+noun, "the writer allows less than the reader's %d", *readerMin)
	}
	if readerMax != nil && (writerMax == nil || *writerMax > *readerMax) {
		problems = append(problems, problem(path+"/max"+noun, "the writer allows more than the reader's %d", *readerMax)...)
	}
	return problems
}
