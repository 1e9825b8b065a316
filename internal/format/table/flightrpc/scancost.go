package flightrpc

import "github.com/tidemark-io/tidemark/tableclient/protocol"

// bytesPerOffset is a guess at the size of a row that was read and not sent.
const bytesPerOffset = 16

// ScanCost estimates how much a server reads for the batches of one scan. Their size alone would hide the rows that a filter drops.
type ScanCost struct{ next int64 }

// NewScanCost returns the estimate for a ticket of one bucket.
func NewScanCost(ticket Scan) *ScanCost {
	if ticket.Offset == nil {
		return &ScanCost{}
	}
	return &ScanCost{next: *ticket.Offset}
}

// Of returns the bytes for the scan's next batch, whose own size is given in bytes.
func (c *ScanCost) Of(batch protocol.Batch, size int64) int64 {
	passed := batch.LastOffset + 1 - c.next
	c.next = batch.LastOffset + 1
	return max(size, passed*bytesPerOffset)
}
