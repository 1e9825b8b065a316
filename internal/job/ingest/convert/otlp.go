package convert

import (
	"cmp"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/schema/otlp"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const otlpRetention = 30 * 24 * time.Hour

// otlpChanges makes a row of each log record, span and data point. Its only error is [ErrSplit].
func (c *Converter) otlpChanges(records []Record) (*Changes, error) {
	changes := &Changes{}
	var rows otlp.Rows
	for i, record := range records {
		if rows.Bytes > c.maxBytes {
			return nil, ErrSplit
		}
		if record.Value == nil {
			changes.Tombstones = append(changes.Tombstones, int32(i))
			continue
		}
		added, err := rows.Add(int32(i), record.Value, record.Timestamp)
		if err != nil {
			changes.Failures = append(changes.Failures, Failure{int32(i), err})
		} else if added == 0 {
			changes.empty++
		}
	}
	for _, decoded := range rows.Finish() {
		parts := []Part{{Rows: decoded.Rows, Index: decoded.Index}}
		if !c.reshaping.isEmpty() {
			var failures []Failure
			parts, failures = c.reshapeDecoded(parts[0], "")
			changes.Failures = append(changes.Failures, failures...)
		}
		changes.Rows = append(changes.Rows, parts...)
	}
	return changes, nil
}

// withOTLPDefaults partitions a new log table by day and gives it a retention, unless the definition decides these.
func withOTLPDefaults(options protocol.Options, schema *arrow.Schema) protocol.Options {
	if len(options.PrimaryKey) > 0 {
		return options
	}
	if column := otlp.TimeColumn(schema); column != "" && len(options.PartitionBy) == 0 {
		options.PartitionBy = []string{"day(" + column + ")"}
	}
	options.RetentionMs = cmp.Or(options.RetentionMs, otlpRetention.Milliseconds())
	return options
}
