package tableservice

import (
	"cmp"
	"context"
	"errors"
	"io"
	"math"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/arrow/filter"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/table/tablet"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	defaultScanBytes = 16 << 20
	readBytes        = 2 << 20
	defaultMaxWaitMs = 500
	maxMaxWaitMs     = 30_000
)

// Batch is encoded rows and their place in the log. Its buffers are shared and must not be changed.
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

// checkScan returns the selected columns and the schema of the stream.
func checkScan(t protocol.Scan, version arrowcast.Version, keyed bool) (arrowcast.Version, *arrow.Schema, error) {
	selected, err := version.Select(t.Columns)
	if t.Count && len(t.Columns) == 0 {
		selected = version.At(nil)
	}
	switch {
	case err != nil:
	case t.Count && t.Op != protocol.OpScan:
		err = invalid("only a scan can count")
	case t.Offset != nil && t.Timestamp != nil, t.To != nil && t.ToTimestamp != nil:
		err = invalid("each end of a range is an offset or a timestamp, not both")
	case valueOr(t.To, math.MaxInt64) < valueOr(t.Offset, 0):
		err = invalid("the range ends before it starts")
	case valueOr(t.Limit, 0) < 0 || t.MaxBytes < -1 || t.MaxWaitMs < 0 || t.MinBytes < 0:
		err = invalid("limit, max_bytes, max_wait_ms and min_bytes cannot be negative")
	case !keyed && (t.Snapshot || t.Changes):
		err = invalid("only a primary-key table has current rows and changes")
	case t.Snapshot && (t.HasRange() || t.MaxBytes > 0):
		err = invalid("the current rows of a primary-key table have no offsets, times or max_bytes: read its changes")
	case t.Changes:
		return selected, withChangeColumn(selected.Schema), nil
	}
	return selected, selected.Schema, err
}

func withChangeColumn(schema *arrow.Schema) *arrow.Schema {
	return arrow.NewSchema(append(schema.Fields(), arrow.Field{Name: protocol.ChangeColumn, Type: arrow.BinaryTypes.String}), nil)
}

// Scan sends the rows of a ticket to out. Unless the ticket allows forwarding, this node must lead the bucket.
func (s *Service) Scan(ctx context.Context, ticket protocol.Scan, out Output) (err error) {
	if ticket.Ranges != nil {
		return s.scanRanges(ctx, ticket, out)
	}
	if ticket.Op == protocol.OpTail {
		var cancel context.CancelFunc
		ctx, cancel = s.UntilStopped(ctx)
		defer cancel()
		defer func() { err = cmp.Or(context.Cause(ctx), err) }()
	} else if ticket.Op != protocol.OpScan {
		return invalid("unknown op %q: a ticket has %q or %q", ticket.Op, protocol.OpScan, protocol.OpTail)
	}
	sc := &scanner{Service: s, out: out, ticket: ticket}
	defer sc.closeHistory()
	if sc.table, err = s.tableOf(ctx, ticket.Op, ticket.Bucket); err != nil {
		return err
	}
	sc.out = readableOutput(ctx, sc.table, out)
	if ticket.Pinned && ticket.Op == protocol.OpScan && ticket.Offset != nil && ticket.To != nil && *ticket.Offset == *ticket.To {
		if err := sc.selectColumns(ctx); err != nil {
			return err
		}
		return out.Begin(sc.schema) // even if the range was trimmed, or its partition removed
	}
	var upstream PeerScan
	open := func(peer Peer) (err error) {
		if peer == nil {
			sc.log, err = s.openSource(ctx, ticket.Bucket)
		} else {
			upstream, err = peer.Scan(ctx, ticket)
		}
		return err
	}
	if ticket.Forward {
		ticket.Forward = false
		err = s.atLeader(ctx, ticket.Bucket, open)
	} else {
		err = open(nil)
	}
	switch {
	case err != nil:
		return err
	case upstream != nil:
		return relay(upstream, sc.out)
	}
	if ticket.Op == protocol.OpTail && sc.table != nil && sc.table.Keyed() && sc.table.Partitioned {
		return sc.tailChangelog(ctx)
	}
	return s.redirect(ticket.Bucket, sc.run(ctx))
}

func relay(from PeerScan, to Output) error {
	if err := to.Begin(from.Schema()); err != nil {
		return err
	}
	for {
		batch, err := from.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := to.Send(batch); err != nil {
			return err
		}
	}
}

// scanner is one scan or tail of a log that this node leads.
type scanner struct {
	*Service
	out    Output
	ticket protocol.Scan
	table  *tablecatalog.Table // nil for a topic
	log    Source

	// selected has the columns that are read: first those of the stream's schema, then those that only the filter needs.
	selected    arrowcast.Version
	schema      *arrow.Schema
	projections map[int16]projection
	filter      *filter.Predicate
	// placeColumns names the partition and the offset of a topic's records.
	placeColumns []string
	// counted is the work since the last batch that reported it.
	counted protocol.Counted
	// sentTo is the offset after the last batch that was sent.
	sentTo int64

	next, to, highWatermark int64
	rowsLeft, bytesLeft     int64
	sentRows                bool
	// Batches are held until they make the ticket's MinBytes.
	held      []Batch
	heldBytes int
	merging   merging
	// follower is set for a tail of the changelog of a partition.
	follower *follower
}

func (sc *scanner) run(ctx context.Context) error {
	if err := sc.prepare(ctx); err != nil {
		return err
	}
	if err := sc.out.Begin(sc.schema); err != nil {
		return err
	}
	if sc.ticket.Snapshot {
		if err := sc.sendCurrentRows(ctx); err != nil || sc.ticket.Op == protocol.OpScan {
			return sc.finish(err)
		}
	}
	if sc.ticket.Count && sc.filter == nil && sc.table != nil && sc.ticket.ToTimestamp == nil {
		sc.count(sc.to - sc.next)
		return sc.finish(nil)
	}
	return sc.finish(sc.sendLog(ctx))
}

// finish sends what is held back, and after a success what the batches so far have not told.
func (sc *scanner) finish(err error) error {
	if sc.rowsLeft == 0 || sc.bytesLeft < 0 { // the rows that were read last may not have been sent
		sc.next = sc.sentTo
	}
	passedRows := sc.filter != nil && !sc.ticket.Snapshot && sc.sentTo < sc.next
	if err == nil && (passedRows || sc.ticket.Explain || sc.ticket.Count) {
		err = sc.sendPosition(sc.ticket.Snapshot && sc.ticket.Op == protocol.OpScan)
	}
	return cmp.Or(err, sc.flush())
}

func (sc *scanner) selectColumns(ctx context.Context) (err error) {
	t := sc.ticket
	var version arrowcast.Version
	if sc.table == nil {
		_, columns, err := sc.o.Topics.Describe(ctx, t.Bucket.Topic)
		if err != nil {
			return err
		}
		version = arrowcast.Positional(columns)
	} else if version, err = sc.version(ctx, sc.table, t.SchemaID); err != nil {
		return err
	}
	if sc.selected, sc.schema, err = checkScan(t, version, sc.table != nil && sc.table.Keyed()); err != nil {
		return err
	}
	if sc.filter, err = sc.compileFilter(t.Selection, version.Schema); err != nil {
		return err
	}
	if sc.table == nil {
		sc.placeColumns = arrowcast.Names(version.Schema)[version.Schema.NumFields()-2:]
	}
	sc.selected = withFilterColumns(version, sc.selected, sc.filter)
	return nil
}

func (sc *scanner) prepare(ctx context.Context) (err error) {
	if err := sc.selectColumns(ctx); err != nil {
		return err
	}
	t := sc.ticket
	if t.Pinned && t.To != nil { // a new leader may not have reached it yet
		end, err := sc.log.WaitPast(ctx, *t.To-1, leaderWait)
		if err != nil {
			return err
		}
		if end < *t.To {
			return tablet.OutOfRange(*t.To, sc.log.State().LogStart, end)
		}
	}
	if t.Timestamp != nil {
		t.Offset = new(int64)
		if *t.Offset, err = sc.log.OffsetForTimestamp(ctx, *t.Timestamp); err != nil {
			return err
		}
	}
	state := sc.log.State()
	sc.next, sc.to, sc.highWatermark = valueOr(t.Offset, state.LogStart), valueOr(t.To, math.MaxInt64), state.HighWatermark
	if sc.next < state.LogStart || sc.next > state.HighWatermark {
		return tablet.OutOfRange(sc.next, state.LogStart, state.HighWatermark)
	}
	sc.sentTo = sc.next
	sc.rowsLeft, sc.bytesLeft = valueOr(t.Limit, math.MaxInt64), math.MaxInt64
	if t.Op == protocol.OpScan {
		sc.to = min(sc.to, state.HighWatermark)
		if t.MaxBytes == 0 && t.To == nil && t.ToTimestamp == nil && t.Limit == nil && !t.Snapshot {
			sc.bytesLeft = defaultScanBytes
		}
	}
	if t.MaxBytes > 0 {
		sc.bytesLeft = t.MaxBytes
	}
	return nil
}

// version returns a version of a table's schema, by default the newest.
func (s *Service) version(ctx context.Context, t *tablecatalog.Table, id *int16) (_ arrowcast.Version, err error) {
	if valueOr(id, 0) > t.Newest().ID {
		s.catchUp(ctx)
		if t, err = s.o.Catalog.ByID(t.ID); err != nil {
			return arrowcast.Version{}, err
		}
	}
	return t.Version(valueOr(id, t.Newest().ID))
}

func (sc *scanner) more() bool { return sc.next < sc.to && sc.rowsLeft > 0 && sc.bytesLeft > 0 }

func (sc *scanner) sendLog(ctx context.Context) (err error) {
	maxWait := time.Duration(min(cmp.Or(sc.ticket.MaxWaitMs, defaultMaxWaitMs), maxMaxWaitMs)) * time.Millisecond
	for due := time.Now().Add(maxWait); sc.more(); {
		sc.reportPosition()
		sentBefore := sc.sentTo
		if sc.highWatermark, err = sc.log.WaitPast(ctx, sc.next, time.Until(due)); err != nil {
			return err
		}
		if err := sc.refresh(ctx); err != nil || !sc.more() {
			return err
		}
		if sc.next < sc.highWatermark {
			err = sc.read(ctx, min(sc.to, sc.highWatermark))
		} else if len(sc.held) == 0 {
			err = sc.sendPosition(false)
		}
		if err == nil && !time.Now().Before(due) {
			err = sc.sendProgress()
		}
		if err != nil {
			return err
		}
		if len(sc.held) == 0 && (sc.sentTo > sentBefore || !time.Now().Before(due)) {
			due = time.Now().Add(maxWait)
		}
	}
	return nil
}

// sendProgress sends what is held back, and the position if no row has matched since the last batch.
func (sc *scanner) sendProgress() error {
	if sc.filter != nil && !sc.ticket.Count && sc.sentTo < sc.next && sc.more() {
		if err := sc.sendPosition(false); err != nil {
			return err
		}
	}
	return sc.flush()
}

// refresh learns the schemas below the high watermark, and the end offset once the end time has come.
func (sc *scanner) refresh(ctx context.Context) (err error) {
	if end := sc.ticket.ToTimestamp; end != nil && *end <= sc.o.Now().UnixMilli() {
		offset, err := sc.log.OffsetForTimestamp(ctx, *end)
		if err != nil {
			return err
		}
		sc.to, sc.ticket.ToTimestamp = min(sc.to, offset), nil
	}
	if sc.table == nil {
		return nil
	}
	if sc.table, err = sc.o.Catalog.ByID(sc.table.ID); err != nil {
		return err
	}
	if sc.ticket.Op == protocol.OpTail && sc.ticket.SchemaID == nil && sc.table.Newest().ID != sc.selected.ID {
		return ErrSchemaChanged
	}
	return nil
}
