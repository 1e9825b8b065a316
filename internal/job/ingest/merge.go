package ingest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// mergingPart names the part of the job under which a merger fails.
const mergingPart = "reading the partitions in their order"

// merger reads all partitions of a topic, and queues their records in the order of their timestamps.
//
// A key of Debezium moves to another partition when the topic gains one, and when the key's schema changes. Its changes must still
// apply in the order in which the connector sent them, so a record is queued only once no partition can have an earlier one. What
// was read beyond that point is dropped and read again, which bounds the memory however the partitions differ.
//
// The refill of other formats goes by [storedTimes] instead, since the commit times in a bucket never decrease.
type merger struct {
	run     *run
	readers []*reader // they only keep the positions and report gaps
	// windowBytes bounds the memory of one pass over the partitions, and readBytes has the size of each one's next read.
	windowBytes int64
	readBytes   []int64
}

// stretch is consecutive records of a partition, from its reader's position on.
type stretch struct {
	records []convert.Record
	// next is the offset after them, and bytes their size.
	next, bytes int64
	// hasMore means that the partition does not end at next.
	hasMore bool
	// end is where the partition ended before any was read. A later record may be newer than one that another read has missed.
	end int64
}

// startMerger takes the place of a follower's readers.
func (f *follower) startMerger(ctx context.Context, partitions int32) {
	w := f.worker
	m := &merger{run: f.run, windowBytes: min(f.run.roundBytes, sampleBytes/2)}
	if f.def.TableID != 0 {
		m.windowBytes = f.run.roundBytes
	}
	for partition := range partitions {
		m.readers = append(m.readers, &reader{
			worker: w, input: f.run.input, budget: f.run.budget, queue: f.queue, partition: partition, next: w.tracker.position(partition).Next,
		})
	}
	m.readBytes = slices.Repeat([]int64{m.maxReadBytes()}, len(m.readers))
	f.readers = m.readers
	f.merged = true
	f.run.events.ComparePartitions()
	f.reading.Go(func() {
		w.job.Retry(ctx, mergingPart, func(ctx context.Context) error {
			defer w.tracker.touch()
			return m.read(w.o.AsCreator(ctx, w.def.Creator))
		})
	})
}

// maxReadBytes leaves half of a window for the records' overhead.
func (m *merger) maxReadBytes() int64 {
	return min(max(m.windowBytes/2/int64(len(m.readers)), 1), readBytes)
}

// eachReader returns the first error.
func (m *merger) eachReader(ctx context.Context, limit int, f func(context.Context, *reader) error) error {
	calls, ctx := errgroup.WithContext(ctx)
	calls.SetLimit(limit)
	for _, r := range m.readers {
		calls.Go(func() error {
			if err := supervisor.Guard(r.worker.log, func() error { return f(ctx, r) }); err != nil {
				return fmt.Errorf("%s: %w", readingPart(r.partition), err)
			}
			return nil
		})
	}
	return calls.Wait()
}

// read queues chunks until it fails. It may be called again, and continues after them.
func (m *merger) read(ctx context.Context) error {
	err := m.eachReader(ctx, concurrentCalls, func(ctx context.Context, r *reader) error { return r.prepare(ctx) })
	for err == nil {
		err = m.readSome(ctx)
	}
	return err
}

// readSome queues one window, or waits until there are records for one.
func (m *merger) readSome(ctx context.Context) error {
	stretches := make([]stretch, len(m.readers))
	err := m.eachReader(ctx, concurrentCalls, func(ctx context.Context, r *reader) error {
		state, err := r.input.state(ctx, r.partition)
		stretches[r.partition].end = state.HighWatermark
		return err
	})
	if err != nil {
		return err
	}
	reserved := int64(0)
	for _, r := range m.readers {
		r.worker.tracker.sawEnd(r.partition, stretches[r.partition].end)
		if r.next != stretches[r.partition].end {
			reserved = min(reserved+2*m.readBytes[r.partition], m.windowBytes)
		}
	}
	if reserved == 0 {
		m.run.worker.job.Report(mergingPart, nil)
		return m.awaitRecords(ctx)
	}
	if err := m.run.budget.acquire(ctx, reserved); err != nil {
		return err
	}
	defer m.run.budget.release(&reserved)
	err = m.eachReader(ctx, concurrentCalls, func(ctx context.Context, r *reader) error { return m.readStretch(ctx, r, &stretches[r.partition]) })
	if err != nil {
		return err
	}
	m.run.worker.job.Report(mergingPart, nil)
	return m.queueWindow(ctx, stretches, &reserved)
}

var errHasRecords = errors.New("the partition has records")

// awaitRecords tails each partition until one has more offsets.
func (m *merger) awaitRecords(ctx context.Context) error {
	err := m.eachReader(ctx, len(m.readers), func(ctx context.Context, r *reader) error {
		ticket := flightrpc.Scan{Op: flightrpc.OpTail, MaxWaitMs: idleMs}
		ticket.Offset = new(r.next)
		ticket.Columns = []string{"offset"}
		err := r.input.scan(ctx, r.partition, ticket, func(_ arrow.RecordBatch, b tableservice.Batch) (bool, error) {
			return b.Info.LastOffset < r.next, nil
		})
		if _, oversized := tableservice.OversizedAt(err); err == nil || oversized || tableservice.KindOf(err) == tableservice.OutOfRange {
			return errHasRecords
		}
		return err
	})
	if errors.Is(err, errHasRecords) {
		return nil
	}
	return err
}

// readStretch queues a gap at the reader's position at once, since it has no time.
func (m *merger) readStretch(ctx context.Context, r *reader, s *stretch) error {
	s.next = r.next
	ticket := flightrpc.Scan{Op: flightrpc.OpScan, MaxBytes: m.readBytes[r.partition]}
	ticket.Offset = new(r.next)
	err := r.input.scan(ctx, r.partition, ticket, func(rows arrow.RecordBatch, b tableservice.Batch) (bool, error) {
		r.noteGap(b.Info)
		s.records = convert.AppendRecords(s.records, rows)
		s.next = max(s.next, b.Info.LastOffset+1)
		s.bytes += int64(b.Size())
		s.hasMore = s.next < b.Info.HighWatermark
		return true, nil
	})
	if err := r.checkRewinds(ctx); err != nil { // each scan may reach a new leader
		return err
	}
	if err == nil && s.next == r.next && s.next < s.end {
		return m.passEmpty(ctx, r, s)
	}
	if err == nil {
		return nil
	}
	s.hasMore = true
	if s.next > r.next { // the next read begins with the error
		return nil
	}
	err = r.skipGap(ctx, err)
	s.next = r.next
	return err
}

// passEmpty moves a stretch to its end if that has no committed record, of which a scan says nothing.
func (m *merger) passEmpty(ctx context.Context, r *reader, s *stretch) error {
	ticket := flightrpc.Scan{Op: flightrpc.OpScan, Pinned: true, MaxBytes: -1}
	ticket.Offset = new(r.next)
	ticket.To = new(s.end)
	err := r.input.scan(ctx, r.partition, ticket, func(rows arrow.RecordBatch, _ tableservice.Batch) (bool, error) {
		s.hasMore = rows.NumRows() > 0
		return !s.hasMore, nil
	})
	if err == nil && !s.hasMore {
		s.next = s.end
	}
	return err
}

// queueWindow queues what can be merged of some stretches, with as much of a reservation as that needs.
func (m *merger) queueWindow(ctx context.Context, stretches []stretch, reserved *int64) error {
	timeOf := timestampOf
	if m.run.storedTimes != nil && m.run.def.Format != protocol.FormatDebezium {
		timeOf = m.run.storedTimes.of
	}
	records, taken := mergeStretches(stretches, timeOf)
	var chunks []chunk
	bytes := int64(0)
	for _, r := range m.readers {
		s, count := stretches[r.partition], taken[r.partition]
		c := chunk{from: r, next: s.next}
		if count < len(s.records) {
			c.next = s.records[count].Offset
			m.readBytes[r.partition] = min(2*s.bytes*int64(count)/int64(len(s.records))+1, m.maxReadBytes())
		} else {
			m.readBytes[r.partition] = min(4*max(m.readBytes[r.partition], s.bytes), m.maxReadBytes())
		}
		if c.next > r.next {
			chunks = append(chunks, c)
			bytes += s.bytes
		}
	}
	if len(chunks) == 0 {
		return nil
	}
	// The first chunk has the records, so that no partition's progress moves before they are stored.
	chunks[0].merged = records
	chunks[0].bytes = min(bytes+int64(len(records))*recordOverhead, *reserved)
	*reserved -= chunks[0].bytes
	for _, c := range chunks {
		if err := c.from.enqueue(ctx, c); err != nil {
			return err
		}
	}
	return nil
}

func timestampOf(record *convert.Record) int64 { return record.Timestamp }

// mergeStretches returns the records before which no partition can have an unread one, and how many are from each stretch. Where a
// partition's timestamps go back, its records keep their order and count as late as the latest before them.
func mergeStretches(stretches []stretch, timeOf func(*convert.Record) int64) (records []convert.Record, taken []int) {
	type timed struct {
		record *convert.Record
		timeMs int64
	}
	var all []timed
	horizon := int64(math.MaxInt64)
	for _, s := range stretches {
		latest := int64(math.MinInt64)
		hasMore := s.hasMore
		for i := range s.records {
			latest = max(latest, timeOf(&s.records[i]))
			if s.records[i].Offset >= s.end {
				hasMore = true
				break
			}
			all = append(all, timed{record: &s.records[i], timeMs: latest})
		}
		if hasMore {
			horizon = min(horizon, latest)
		}
	}
	all = slices.DeleteFunc(all, func(t timed) bool { return t.timeMs > horizon })
	slices.SortStableFunc(all, func(a, b timed) int { return cmp.Compare(a.timeMs, b.timeMs) })
	records = make([]convert.Record, len(all))
	taken = make([]int, len(stretches))
	for i, t := range all {
		records[i] = *t.record
		taken[t.record.Partition]++
	}
	return records, taken
}
