// Package compat decides whether a schema may follow another, by the rules that Confluent's clients expect.
package compat

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/format/schema/avroresolve"
)

// Level says which earlier versions a new one is compared with, and in which direction.
type Level string

// The levels. A transitive one compares with all earlier versions, the others with the latest.
const (
	None               Level = "NONE"
	Backward           Level = "BACKWARD" // the new schema reads old records
	BackwardTransitive Level = "BACKWARD_TRANSITIVE"
	Forward            Level = "FORWARD" // the old schema reads new records
	ForwardTransitive  Level = "FORWARD_TRANSITIVE"
	Full               Level = "FULL" // both
	FullTransitive     Level = "FULL_TRANSITIVE"
)

// Levels lists the levels.
func Levels() []Level {
	return []Level{None, Backward, BackwardTransitive, Forward, ForwardTransitive, Full, FullTransitive}
}

// Valid reports whether l is a level.
func (l Level) Valid() bool { return slices.Contains(Levels(), l) }

// Transitive reports whether a new version is compared with all earlier ones.
func (l Level) Transitive() bool { return strings.HasSuffix(string(l), "_TRANSITIVE") }

// maxProblems is how many reasons are reported for one pair of schemas in one direction.
const maxProblems = 10

// Check returns why next may not follow earlier, or nothing. The result means nothing if ctx has ended.
func (l Level) Check(ctx context.Context, next, earlier *schema.Schema) []string {
	if l == None {
		return nil
	}
	if next.Format != earlier.Format {
		return []string{fmt.Sprintf("the type changes from %s to %s", earlier.Format, next.Format)}
	}
	if err := cmp.Or(next.Opaque(), earlier.Opaque()); err != nil {
		return []string{fmt.Sprintf("a schema cannot be compared, so set the subject's compatibility to NONE for this change: %v", err)}
	}
	var problems []string
	if l != Forward && l != ForwardTransitive {
		for _, p := range reads(ctx, next, earlier) {
			problems = append(problems, "the new schema cannot read old records: "+p)
		}
	}
	if l != Backward && l != BackwardTransitive {
		for _, p := range reads(ctx, earlier, next) {
			problems = append(problems, "the old schema cannot read new records: "+p)
		}
	}
	return problems
}

// reads returns why reader cannot read all that writer can write.
func reads(ctx context.Context, reader, writer *schema.Schema) []string {
	var problems []string
	switch reader.Format {
	case schema.Avro:
		problems = avroresolve.New(reader.AvroType, writer.AvroType).Problems
	case schema.Protobuf:
		problems = readsProtobuf(reader.Protobuf, writer.Protobuf)
	case schema.JSON:
		problems = readsJSON(ctx, reader.JSON, writer.JSON)
	}
	return problems[:min(len(problems), maxProblems)]
}
