package tableservice

import (
	"fmt"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/table/tablet"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	// A batch up to this size costs a client more as a message than it costs the server to copy.
	smallBatchBytes, smallBatchRows = 16 << 10, 1024
	mergedBytes, mergedRows         = 1 << 20, 64 << 10
)

func isSmall(m arrowbatch.Message) bool {
	return m.Rows <= smallBatchRows && m.DecodedSize() <= smallBatchBytes
}

// merging holds consecutive small batches of one schema version, which are sent as one.
type merging struct {
	parts       []arrowbatch.Message
	changes     []byte
	rows, bytes int64
	last        arrowbatch.Header
}

func (m *merging) takes(h arrowbatch.Header) bool {
	return h.SchemaID == m.last.SchemaID && m.bytes < mergedBytes && m.rows < mergedRows
}

func (m *merging) add(b arrowbatch.Batch, projected arrowbatch.Message) {
	m.parts, m.changes = append(m.parts, projected), append(m.changes, b.Changes()...)
	m.rows, m.bytes, m.last = m.rows+projected.Rows, m.bytes+projected.DecodedSize(), b.Header()
}

// sendMerged sends the batches that were kept, and moves past them.
func (sc *scanner) sendMerged() error {
	m := sc.merging
	if len(m.parts) == 0 {
		return nil
	}
	sc.merging = merging{}
	p, err := sc.projection(m.last.SchemaID)
	if err != nil {
		return err
	}
	first := sc.next
	joined, err := arrowbatch.DecodeAll(p.result.Schema, m.parts)
	if err != nil {
		return fmt.Errorf("%w: bucket %s at or after offset %d: %w", tablet.ErrDataLoss, sc.ticket.Bucket, first, err)
	}
	return arrowcast.ByID(p.result, sc.selected).Each(joined, func(rows arrow.RecordBatch) error {
		info := protocol.Batch{BaseOffset: sc.next, LastOffset: sc.next + rows.NumRows() - 1, CommitTimestamp: m.last.Timestamp, SchemaID: m.last.SchemaID}
		if len(m.changes) > 0 {
			info.Changes = m.changes[sc.next-first:][:rows.NumRows()]
		}
		sc.next += rows.NumRows()
		return sc.sendRows(rows, info)
	})
}
