package flightrpc

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"

	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const warningsField = "result_warnings"

// WithWarnings adds the field result_warnings to the JSON object of a result, which may be nil. Without warnings, it returns that
// as it is.
func WithWarnings(document []byte, warnings []string) []byte {
	if len(warnings) == 0 {
		return document
	}
	fields := map[string]json.RawMessage{}
	if document != nil && (json.Unmarshal(document, &fields) != nil || fields == nil) {
		return document
	}
	fields[warningsField] = JSON(warnings)
	return JSON(fields)
}

type handlerKey struct{}

// OnWarning returns a context whose calls pass their warnings to handle. Nodes set none for each other, since a peer's warnings are
// written with a node's rights.
func OnWarning(ctx context.Context, handle func(string)) context.Context {
	return context.WithValue(ctx, handlerKey{}, handle)
}

// Report passes warnings to the handler of [OnWarning], if there is one.
func Report(ctx context.Context, warnings []string) {
	if handle, ok := ctx.Value(handlerKey{}).(func(string)); ok && handle != nil {
		for _, text := range warnings {
			handle(text)
		}
	}
}

// ReportFrom is [Report] for those that [WithWarnings] has added to a document.
func ReportFrom(ctx context.Context, document []byte) {
	if !bytes.Contains(document, []byte(warningsField)) {
		return
	}
	var result struct {
		Warnings []string `json:"result_warnings"`
	}
	if json.Unmarshal(document, &result) == nil {
		Report(ctx, result.Warnings)
	}
}

// DescribedTable is the result of describe_table. A client that plans its own reads learns their warnings here, at no further call.
type DescribedTable struct {
	*protocol.Table
	ReadWarnings ReadWarnings `json:"read_warnings,omitempty"`
}

// ReadWarning is for every read of a table, or only for those of a column if that is set.
type ReadWarning struct {
	Message string `json:"message"`
	Column  string `json:"column,omitempty"`
}

// ReadWarnings are those of one table.
type ReadWarnings []ReadWarning

// For returns those for a read that returns some columns, where nil means all, and filters by others.
func (all ReadWarnings) For(columns, filtered []string) (messages []string) {
	for _, w := range all {
		if w.Column == "" || columns == nil || slices.Contains(columns, w.Column) || slices.Contains(filtered, w.Column) {
			messages = append(messages, w.Message)
		}
	}
	return messages
}
