package ingest

import (
	"context"
	"errors"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/job/ingest/replay"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// The records of an outcome are decoded in groups of at most these sizes.
const outcomeRecords, outcomeBytes = 1000, 8 << 20

// Outcome is what has become of the records of some spans. An index counts them from the start of the first span.
type Outcome struct {
	// Rejected has the indexes of those that are in an errors table.
	Rejected map[int]bool
	// WithRest counts those that have a value in the column _rest, and RestPaths has the most frequent paths of such values. Of
	// several tables, they describe the one with the most.
	WithRest  int64
	RestPaths []protocol.RestPath
}

func (ws *Waits) outcomeOf(ctx context.Context, definitions []*definition, spans []Span, contentOf func(index int) convert.Record) (Outcome, error) {
	all := Outcome{Rejected: map[int]bool{}}
	for _, d := range definitions {
		if err := ws.findRejected(ctx, d, spans, all.Rejected); err != nil {
			return all, err
		}
	}
	for _, d := range definitions {
		own := Outcome{Rejected: all.Rejected}
		if err := ws.findRest(ctx, d, spans, contentOf, &own); err != nil {
			return all, err
		}
		if own.WithRest > all.WithRest {
			all = own
		}
	}
	return all, nil
}

func (ws *Waits) findRejected(ctx context.Context, d *definition, spans []Span, rejected map[int]bool) error {
	if p, err := ws.progresses.of(d); err == nil && p.Errors == 0 {
		return nil
	}
	before := 0
	for _, span := range spans {
		offsets, err := ws.errorsTables.of(d).OffsetsFrom(ctx, d.runID(), replay.Position{Partition: span.Partition, Offset: span.First})
		if err != nil {
			return err
		}
		for offset := range offsets {
			if offset < span.End {
				rejected[before+int(offset-span.First)] = true
			}
		}
		before += int(span.End - span.First)
	}
	return nil
}

// findRest decodes the records again for the columns that the table has now. A stored row does not name its record, and the
// ingestion may run on another node.
func (ws *Waits) findRest(ctx context.Context, d *definition, spans []Span, contentOf func(index int) convert.Record, o *Outcome) error {
	table := ws.definitions.tableOf(d)
	if table == nil || !table.Newest().Schema.HasField(decode.RestColumn) {
		return nil
	}
	c := convert.New(d.IngestionSpec, ws.o.Schemas, outcomeBytes)
	c.SetTableOptions(table.Options)
	if w := ws.progresses.trackingWorker(d); w != nil { // which has them already
		c.SetFormerNames(w.formerNames(table))
	} else {
		c.SetFormerNames(table.FormerNames(protocol.Reshape{}))
	}
	var records []convert.Record
	index := -1
	for _, span := range spans {
		for offset := span.First; offset < span.End; offset++ {
			index++
			if o.Rejected[index] {
				continue
			}
			record := contentOf(index)
			record.Partition = span.Partition
			record.Offset = offset
			records = append(records, record)
			if len(records) < outcomeRecords {
				continue
			}
			if err := o.addRest(ctx, c, records, table.Newest().Schema); err != nil {
				return err
			}
			records = records[:0]
		}
	}
	return o.addRest(ctx, c, records, table.Newest().Schema)
}

func (o *Outcome) addRest(ctx context.Context, c *convert.Converter, records []convert.Record, table *arrow.Schema) error {
	rest, err := c.RestOf(ctx, records, table)
	if errors.Is(err, convert.ErrSplit) && len(records) > 1 {
		half := len(records) / 2
		return errors.Join(o.addRest(ctx, c, records[:half], table), o.addRest(ctx, c, records[half:], table))
	}
	o.WithRest += rest.Records
	o.RestPaths = rest.AddTo(o.RestPaths)
	return err
}
