// Package rowscan reads a bucket of a table, or a partition of a topic, as decoded rows. It is for jobs.
package rowscan

import (
	"context"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// Visitor takes one batch of a scan, which may be empty, and reports whether it wants more. It may keep the rows.
type Visitor func(arrow.RecordBatch, tableservice.Batch) (more bool, err error)

// Bucket reads a bucket at whichever node leads it. begin, which may be nil, is called before the first batch.
func Bucket(ctx context.Context, tables *tableservice.Service, ticket flightrpc.Scan, begin func() error, visit Visitor) error {
	ctx, cancel := context.WithCancel(ctx) // ends a relayed scan that is left early
	defer cancel()
	ticket.Forward = true
	out := &output{begin: begin, visit: visit}
	err := tables.Scans.Scan(ctx, ticket, out)
	if out.satisfied {
		return nil
	}
	return err
}

// output decodes the batches of a scan.
type output struct {
	begin     func() error
	visit     Visitor
	schema    *arrow.Schema
	satisfied bool
}

func (o *output) Begin(schema *arrow.Schema) error {
	o.schema = schema
	if o.begin == nil {
		return nil
	}
	return o.begin()
}

func (o *output) Send(b tableservice.Batch) error {
	rows, err := b.DecodeTrusted(o.schema)
	if err != nil {
		return err
	}
	more, err := o.visit(rows, b)
	if err != nil || more {
		return err
	}
	// To the table service, this is a client that has gone away.
	o.satisfied = true
	return context.Canceled
}
