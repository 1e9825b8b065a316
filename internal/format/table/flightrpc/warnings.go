package flightrpc

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/metadata"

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

// DescribedTable is the result of describe_table. A client that plans its own reads and deletes learns their warnings here, at no further call.
type DescribedTable struct {
	*protocol.Table
	SQLColumns
	ReadWarnings   ReadWarnings `json:"read_warnings,omitempty"`
	DeleteWarnings []string     `json:"delete_warnings,omitempty"`
	// OmittedBuckets counts those that [DescribeTable.MaxBuckets] has left out.
	OmittedBuckets int `json:"omitted_buckets,omitempty"`
}

// ReadWarning is for every read of a table, or only for those of a column if that is set.
type ReadWarning struct {
	Message string `json:"message"`
	Column  string `json:"column,omitempty"`
	// Refusal, unless empty, is the error with which a read fails instead, unless its caller has asked for stale reads.
	Refusal string `json:"refusal,omitempty"`
}

// ReadWarnings are the warnings for the readers of one table.
type ReadWarnings []ReadWarning

// Refusal returns the first one, or "".
func (all ReadWarnings) Refusal() string {
	for _, w := range all {
		if w.Refusal != "" {
			return w.Refusal
		}
	}
	return ""
}

// StaleReadsHeader, with the value "true", asks for the rows of a table that is known to be out of date. SQL has a variable instead.
const StaleReadsHeader = "tidemark-stale-reads"

// WithStaleReads adds [StaleReadsHeader] to the calls under ctx.
func WithStaleReads(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, StaleReadsHeader, "true")
}

// AsksForStaleReads reports whether ctx comes from [WithStaleReads].
func AsksForStaleReads(ctx context.Context) bool {
	sent, _ := metadata.FromOutgoingContext(ctx)
	return len(sent[StaleReadsHeader]) > 0
}

// For returns those for a read that returns some columns, where nil means all, and filters by others.
func (all ReadWarnings) For(columns, filtered []string) (messages []string) {
	for _, w := range all {
		isRead := w.Column == "" || columns == nil || slices.Contains(columns, w.Column) || slices.Contains(filtered, w.Column)
		if isRead && !slices.Contains(messages, w.Message) {
			messages = append(messages, w.Message)
		}
	}
	return messages
}

// ChangelogWarnings has one if a read of a primary-key table begins or ends at a time before its last rebuild. The times are in ms
// since 1970, and may be nil.
func ChangelogWarnings(t *protocol.Table, from, until *int64) []string {
	if len(t.Options.PrimaryKey) == 0 || len(t.Predecessors) == 0 {
		return nil
	}
	swappedMs := t.Predecessors[len(t.Predecessors)-1].SwappedMs
	isEarlier := func(ms *int64) bool { return ms != nil && *ms < swappedMs }
	if !isEarlier(from) && !isEarlier(until) {
		return nil
	}
	return []string{fmt.Sprintf("table %q was rebuilt at %s, so up to then its changelog has only copies of its rows, which may have later times than their last changes; "+
		"the original changes are in the old table, which 'tidemark table rebuild %[1]s --status' names", t.Name, time.UnixMilli(swappedMs).UTC().Format(time.RFC3339))}
}
