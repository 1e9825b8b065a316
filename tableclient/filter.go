package tableclient

import (
	"context"
	"sync"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Count returns the number of rows of a table or topic that match a filter, which may be empty; see [ReadOptions.Filter].
// Of a primary-key table it counts the current rows.
func (c *Client) Count(ctx context.Context, name, filter string) (int64, error) {
	var counted protocol.Counted
	if filter != "" {
		described, err := c.described(ctx, flightrpc.ActionDescribeTable, protocol.Named{Name: name})
		if err != nil {
			return 0, err
		}
		if filter, err = described.TextTypes.Corrected(filter); err != nil {
			return 0, err
		}
	}
	body := flightrpc.CountRows{Name: name, Filter: filter}
	_, err := c.action(ctx, flightrpc.ActionCountRows, body, &counted)
	return counted.Rows, err
}

func compileFilter(selection flightrpc.Selection, schema *arrow.Schema) (*filter.Predicate, error) {
	if selection.Changes {
		schema = flightrpc.WithChangeColumn(schema)
	}
	return filter.Compile(selection.Filter, schema, time.Now())
}

// setFilter checks a filter, and fixes its time so that all buckets and every retry agree on it.
func (s *scanner) setFilter(text string) (err error) {
	s.template.Filter = text
	if _, err = compileFilter(s.template.Selection, s.table.Schema()); err == nil && text != "" {
		s.template.Filter, err = filter.FixTime(text, time.Now())
	}
	if err != nil {
		return invalid(err.Error())
	}
	predicate, err := compileFilter(s.template.Selection, s.table.Schema())
	if err != nil {
		return invalid(err.Error())
	}
	s.filtered = predicate.Columns()
	s.pruner = routing.NewPruner(s.table, predicate)
	return nil
}

// chooseBuckets returns those of the wanted buckets, by default all, that may have rows that match.
func (s *scanner) chooseBuckets(wanted []protocol.Bucket) (chosen []protocol.Bucket) {
	placements := s.table.Buckets
	if wanted != nil {
		keys := map[string]string{}
		for _, p := range placements {
			keys[p.Bucket.String()] = p.PartitionKey
		}
		placements = nil
		for _, b := range wanted {
			placements = append(placements, protocol.Placement{Bucket: b, PartitionKey: keys[b.String()]})
		}
	}
	placements, counters := s.pruner.Prune(placements)
	s.counted.add(protocol.Counted{ScanCounters: counters})
	for _, p := range placements {
		chosen = append(chosen, p.Bucket)
	}
	return chosen
}

// tally sums what the scans of a reader report.
type tally struct {
	mu  sync.Mutex
	sum protocol.Counted
}

func (t *tally) add(c protocol.Counted) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.sum.Add(c)
}

func (t *tally) total() protocol.Counted {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.sum
}
