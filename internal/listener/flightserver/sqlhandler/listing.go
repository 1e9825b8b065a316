package sqlhandler

import (
	"regexp"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/format/table/routing"
)

// listing collects the result of a catalog call, in batches that clients accept by default.
type listing struct {
	builder *array.RecordBuilder
	bytes   int
	batches []arrow.RecordBatch
}

func newListing(schema *arrow.Schema) *listing {
	return &listing{builder: array.NewRecordBuilder(memory.DefaultAllocator, schema)}
}

// add appends a row of strings, lists of strings, bytes, booleans, int32 and nil.
func (l *listing) add(values ...any) {
	for i, value := range values {
		switch value := value.(type) {
		case string:
			l.builder.Field(i).(*array.StringBuilder).Append(value)
			l.bytes += len(value)
		case []byte:
			l.builder.Field(i).(*array.BinaryBuilder).Append(value)
			l.bytes += len(value)
		case []string:
			list := l.builder.Field(i).(*array.ListBuilder)
			list.Append(true)
			list.ValueBuilder().(*array.StringBuilder).AppendValues(value, nil)
		case bool:
			l.builder.Field(i).(*array.BooleanBuilder).Append(value)
		case int32:
			l.builder.Field(i).(*array.Int32Builder).Append(value)
		default:
			l.builder.Field(i).AppendNull()
		}
	}
	if l.bytes > routing.BatchBytes/2 {
		l.endBatch()
	}
}

func (l *listing) endBatch() {
	l.batches = append(l.batches, l.builder.NewRecordBatch())
	l.bytes = 0
}

func (l *listing) result() (*arrow.Schema, <-chan flight.StreamChunk, error) {
	if l.builder.Field(0).Len() > 0 {
		l.endBatch()
	}
	chunks := make(chan flight.StreamChunk, len(l.batches))
	for _, batch := range l.batches {
		chunks <- flight.StreamChunk{Data: batch}
	}
	close(chunks)
	return l.builder.Schema(), chunks, nil
}

const maxPatternBytes = 1024

// namePattern returns the test of a catalog call's pattern, in which % and _ are wildcards unless a backslash precedes them.
func namePattern(pattern *string) (func(name string) bool, error) {
	if pattern == nil {
		return func(string) bool { return true }, nil
	}
	if len(*pattern) > maxPatternBytes {
		return nil, invalid("a pattern of %d bytes, the limit is %d", len(*pattern), maxPatternBytes)
	}
	var text strings.Builder
	escaped := false
	for _, r := range *pattern {
		switch {
		case !escaped && r == '%':
			text.WriteString(".*")
		case !escaped && r == '_':
			text.WriteString(".")
		case escaped || r != '\\':
			text.WriteString(regexp.QuoteMeta(string(r)))
		}
		escaped = !escaped && r == '\\'
	}
	compiled, err := regexp.Compile("^" + text.String() + "$")
	if err != nil {
		return nil, invalid("bad pattern: %v", err)
	}
	return compiled.MatchString, nil
}
