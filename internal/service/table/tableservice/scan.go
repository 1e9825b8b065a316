package tableservice

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/base/failing"
	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	defaultScanBytes = 16 << 20
	readBytes        = 2 << 20
	defaultMaxWaitMs = 500
	maxMaxWaitMs     = 30_000
)

// Batch is encoded rows and their place in the log. Its buffers are shared and must not be changed. They may have one of our own
// codecs, which only a reader that accepts it may be sent.
type Batch struct {
	arrowbatch.Message
	Info protocol.Batch
}

// Output receives the result of a scan. Its errors end the scan and are returned as they are.
type Output interface {
	// Begin is called once, before the batches.
	Begin(schema *arrow.Schema) error
	// Send may keep the batch. One without rows tells the position.
	Send(Batch) error
}

// Scans sends the rows of tickets. It owns the bounds on the memory that all scans of a node hold.
type Scans struct {
	access       *Access
	nodes        *Nodes
	buckets      *Buckets
	filters      *Filters
	followers    *Followers
	catalog      *tablecatalog.Catalog
	tablets      *tablethost.Host
	topics       Topics // may be nil
	now          func() time.Time
	log          *slog.Logger
	scansAhead   atomic.Int64 // that may hold rows which they have decoded ahead
	undoBytes    atomic.Int64 // of the keys that reads at offsets hold
	maxUndoBytes int64
	scanned      scannedTables
	// A forwarded scan waits for another node's largeRows, so it must not hold any of this node's.
	largeRows, forwardedRows *largeRows
}

// Scan sends the rows of a ticket to out. Unless the ticket allows forwarding, this node must lead the bucket.
func (s *Scans) Scan(ctx context.Context, ticket flightrpc.Scan, out Output) (err error) {
	if ticket.Ranges != nil {
		return s.scanRanges(ctx, ticket, out)
	}
	if ticket.Op == flightrpc.OpTail {
		var cancel context.CancelFunc
		ctx, cancel = s.nodes.UntilStopped(ctx)
		defer cancel()
		defer func() { err = cmp.Or(context.Cause(ctx), err) }()
	} else if ticket.Op != flightrpc.OpScan {
		return invalid("unknown op %q: a ticket has %q or %q", ticket.Op, flightrpc.OpScan, flightrpc.OpTail)
	}
	table, err := s.access.tableOf(ctx, ticket.Op, ticket.Bucket)
	if err != nil {
		return err
	}
	if err := checkRemoved(ctx, ticket); err != nil {
		return err
	}
	if table != nil && ticket.Op == flightrpc.OpScan {
		defer s.noteScan(table.ID)()
	}
	out = readableOutput(ctx, table, out)
	if table != nil && ticket.Planned != nil && ticket.Planned.IsPreferred {
		out = momentOutput{Output: out, ticket: ticket, warn: func() { warnOfNewerRows(ctx, table.Name) }}
	}
	if ticket.Pinned && ticket.Op == flightrpc.OpScan && ticket.Offset != nil && ticket.To != nil && *ticket.Offset == *ticket.To {
		columns, err := s.selectColumns(ctx, ticket, table)
		if err != nil {
			return err
		}
		return out.Begin(columns.schema) // even if the range was trimmed, or its partition removed
	}
	warnings := changelogWarnings(table, ticket.Timestamp, ticket.ToTimestamp)
	warning.AddAll(ctx, warnings)
	sc := &scanner{scans: s, ticket: ticket, table: table, hasWarnings: len(warnings) > 0}
	defer sc.closeHistory()
	var upstream PeerScan
	open := func(peer Peer) (err error) {
		if peer == nil {
			sc.log, err = s.buckets.openSource(ctx, ticket.Bucket)
			if union, isLog := sc.log.(*unionSource); isLog {
				union.hasRemoved = ticket.Removed
			}
		} else {
			upstream, err = peer.Scan(ctx, ticket)
		}
		return err
	}
	if ticket.Forward {
		ticket.Forward = false // or two nodes that disagree about the leader would pass it back and forth
		err = s.nodes.atLeader(ctx, ticket.Bucket, open)
	} else {
		err = open(nil)
	}
	if err != nil {
		return err
	}
	subject := scanSubject{table: ticket.Bucket.Table, topic: ticket.Bucket.Topic}
	sc.memory = s.largeRows.open(ctx, subject)
	defer sc.memory.release()
	// out is guarded too, since it may be the first to decode a batch.
	err = failing.Guard(s.log, func() error {
		if upstream != nil {
			return relay(upstream, out, s.forwardedRows.open(ctx, subject))
		}
		if ticket.Op == flightrpc.OpTail && sc.table != nil && sc.table.Keyed() && sc.table.Partitioned {
			return sc.tailChangelog(ctx, out)
		}
		return s.nodes.redirect(ticket.Bucket, sc.run(ctx, out))
	})
	if errors.Is(err, failing.ErrPanic) {
		return fmt.Errorf("a batch of bucket %s may be malformed: %w", ticket.Bucket, err)
	}
	return err
}

func relay(from PeerScan, to Output, memory *scanMemory) error {
	err := to.Begin(from.Schema())
	for isDone := false; err == nil && !isDone; {
		err = memory.step(func() error {
			batch, err := from.Next()
			if errors.Is(err, io.EOF) {
				isDone = true
				return nil
			}
			if err != nil {
				return err
			}
			if err := memory.cover(sizeInMemory(batch.Message), batch.Rows); err != nil {
				return err
			}
			return to.Send(batch)
		})
	}
	return err
}

// sizeInMemory is the size in bytes of a message once its reader has decoded it.
func sizeInMemory(m arrowbatch.Message) int64 { return max(int64(m.Size()), int64(m.DecodedSize())) }
