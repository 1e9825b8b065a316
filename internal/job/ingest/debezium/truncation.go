package debezium

import (
	"context"
	"errors"

	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
)

// Truncation is the place of an event that deletes all earlier rows. Its JSON is stored.
type Truncation struct {
	Partition int32 `json:"partition"`
	Offset    int64 `json:"offset"`
	// Order is zero if the topic had one partition, whose offsets are the order.
	Order convert.Order `json:"order"`
}

// Covers reports whether an event is this truncation, a copy of it, or an earlier one.
func (t Truncation) Covers(record *convert.Record, order convert.Order) bool {
	if t.Partition == record.Partition && t.Offset >= record.Offset {
		return true
	}
	return order != convert.Order{} && (order == t.Order || order.Before(t.Order))
}

// CheckOrdered returns why the truncation cannot be applied among the changes of other partitions.
func (t Truncation) CheckOrdered(hasVersionedDeletes bool) error {
	if t.Order == (convert.Order{}) {
		return errors.New(`a truncation was not applied: its "source" has no time or log position to order it among the changes in other partitions`)
	}
	if hasVersionedDeletes {
		return errors.New("a truncation was not applied: with versioned deletes, it would also remove newer rows of other partitions")
	}
	return nil
}

// FirstChange returns the index of the first record that writes or deletes a row or gives a caveat, or the number of records.
func FirstChange(ctx context.Context, converter *convert.Converter, records []convert.Record) (int, error) {
	for i := range records {
		changes, err := converter.Decode(ctx, records[i:i+1], nil)
		if err != nil || len(changes.Rows)+len(changes.Deletes) > 0 || changes.ContradictsTruncation {
			return i, err
		}
	}
	return len(records), nil
}
