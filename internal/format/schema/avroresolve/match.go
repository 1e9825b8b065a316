// Package avroresolve implements Avro's schema resolution: whether one schema reads the values of another, and what it makes of them.
// The registry's verdicts and typed reads share it, so they cannot disagree.
//
// The library resolves only into Go values, which loses the branches of unions and has no bound on memory.
package avroresolve

import (
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/format/schema/avrotype"
)

// promotions has the other kinds that read a writer's kind.
var promotions = map[string][]string{
	"int":    {"long", "float", "double"},
	"long":   {"float", "double"},
	"float":  {"double"},
	"string": {"bytes"},
	"bytes":  {"string"},
}

func promotes(reader, writer *avrotype.Type) bool {
	return slices.Contains(promotions[writer.Kind], reader.Kind)
}

func sameFullName(reader, writer *avrotype.Type) bool {
	return reader.Name == writer.Name || slices.ContainsFunc(reader.Aliases, func(alias string) bool {
		return strings.TrimPrefix(alias, ".") == writer.Name
	})
}

func sameName(reader, writer *avrotype.Type) bool {
	return sameFullName(reader, writer) || reader.ShortName() == writer.ShortName() || slices.Contains(reader.Aliases, writer.ShortName())
}

// Branch returns the position of the branch of a reader's union that takes the values of a type, or -1.
func Branch(union, writer *avrotype.Type) int {
	sameKind := func(b *avrotype.Type) bool { return b.Kind == writer.Kind && b.Size == writer.Size }
	for _, matches := range []func(*avrotype.Type) bool{
		func(b *avrotype.Type) bool { return sameKind(b) && sameFullName(b, writer) },
		func(b *avrotype.Type) bool { return sameKind(b) && sameName(b, writer) },
		func(b *avrotype.Type) bool { return promotes(b, writer) },
	} {
		if at := slices.IndexFunc(union.Branches, matches); at >= 0 {
			return at
		}
	}
	return -1
}

// Sources returns, for each field of a reader's record, the position of the writer's field that it reads, or -1. A name counts
// before an alias.
func Sources(reader, writer *avrotype.Type) []int {
	free := make(map[string]int, len(writer.Fields))
	for i, f := range writer.Fields {
		free[f.Name] = i
	}
	sources := slices.Repeat([]int{-1}, len(reader.Fields))
	claim := func(field int, name string) {
		if at, found := free[name]; found && sources[field] < 0 {
			sources[field] = at
			delete(free, name)
		}
	}
	for i, f := range reader.Fields {
		claim(i, f.Name)
	}
	for i, f := range reader.Fields {
		for _, alias := range f.Aliases {
			claim(i, alias)
		}
	}
	return sources
}
