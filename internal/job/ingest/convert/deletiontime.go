package convert

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
)

// sourceTimePaths are where Debezium has the time of a change in the database: in an envelope, and in a flattened event.
var sourceTimePaths = [][]string{{memberSource, "ts_ms"}, {"__source_ts_ms"}}

// maxTimeMs is the end of the year 9999. A later time is in another unit, or wrong.
var maxTimeMs = time.Date(10000, 1, 1, 0, 0, 0, 0, time.UTC).UnixMilli() - 1

// DeletionTime returns when a record has deleted its rows, in ms since 1970: the time in the database if a Debezium event has it,
// or else the record's timestamp, or else nowMs. An error says that a schema could not be looked up.
func (c *Converter) DeletionTime(ctx context.Context, record *Record, nowMs int64) (int64, error) {
	if c.debezium() && record.Value != nil {
		_, text := unwrap(record.Value)
		if !isObject(text) {
			var err error
			text, err = c.values.decoder.AppendJSON(ctx, nil, decode.Record{Data: record.Value, Headers: record.Headers})
			if errors.Is(err, decode.ErrRegistry) {
				return 0, err
			}
		}
		for _, path := range sourceTimePaths {
			number, _ := unquote(string(jsonAt(text, path)))
			if ms, err := strconv.ParseInt(number, 10, 64); err == nil && ms > 0 && ms <= maxTimeMs {
				return ms, nil
			}
		}
	}
	if record.Timestamp >= 0 && record.Timestamp <= maxTimeMs {
		return record.Timestamp, nil
	}
	return nowMs, nil
}
