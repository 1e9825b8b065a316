package kclient

import (
	"bufio"
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Reader polls until it has read the requested range.
type Reader struct {
	kc       *kgo.Client
	topic    string
	next     map[int32]int64 // next offset of each partition; nothing before it is printed
	ends     map[int32]int64 // partitions still to reach their end; nil reads forever
	readable map[int32]extent
	until    map[int32]int64
	max      int64
	seen     int64
	probe    *prober
	group    *membership // nil outside a group
	Print    func(*kgo.Record) error
	// Held lists the partitions that had records behind an open transaction at the start, for a reader of committed records.
	Held []Held
}

// Held is the first offset of a partition that an open transaction hides.
type Held struct {
	Partition int32
	From      int64
}

// quietTime is how long a poll may bring nothing before the reader checks whether anything is left.
const quietTime = 200 * time.Millisecond

// begin starts fetching every requested partition. Fetching starts within the readable range, even if an offset outside
// was requested.
func (r *Reader) begin() {
	offsets := map[int32]kgo.Offset{}
	for p, from := range r.next {
		if _, open := r.ends[p]; open || r.ends == nil {
			offsets[p] = kgo.NewOffset().At(min(max(from, r.readable[p].Start), r.readable[p].End))
		}
	}
	r.kc.AddConsumePartitions(map[string]map[int32]kgo.Offset{r.topic: offsets})
}

// Run reads, prints and returns when every end is reached, max records were printed, or ctx is done. Output is flushed
// before each wait, so that a follower sees records as they come.
func (r *Reader) Run(ctx context.Context, out *bufio.Writer) error {
	if r.group == nil {
		r.begin()
	}
	for r.ends == nil || len(r.ends) > 0 {
		fetches, err := r.poll(ctx)
		if err != nil {
			return err
		}
		done, err := r.printAll(fetches)
		if err != nil {
			return err
		}
		if err := out.Flush(); err != nil {
			return err
		}
		if err := r.commit(ctx); err != nil || done {
			return err
		}
		if r.ends != nil && fetches.Empty() {
			if err := r.dropEmpty(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// poll waits for records: until some come, or for quietTime when there is an end to reach.
func (r *Reader) poll(ctx context.Context) (kgo.Fetches, error) {
	wait, cancel := ctx, context.CancelFunc(func() {})
	if r.ends != nil {
		wait, cancel = context.WithTimeout(ctx, quietTime)
	}
	defer cancel()
	fetches := r.kc.PollFetches(wait)
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if wait.Err() != nil && fetches.NumRecords() == 0 {
		return nil, nil
	}
	return fetches, FirstError(fetches)
}

// dropEmpty drops the partitions that have nothing more before their end.
func (r *Reader) dropEmpty(ctx context.Context) error {
	for p, end := range r.ends {
		empty, err := r.probe.Empty(ctx, p, r.next[p], end)
		if err != nil {
			return fmt.Errorf("partition %d: %w", p, err)
		}
		if empty {
			delete(r.ends, p)
		}
	}
	return nil
}

// FirstError returns the first error of a poll, with its partition.
func FirstError(fetches kgo.Fetches) error {
	var first error
	fetches.EachError(func(topic string, partition int32, err error) {
		if first == nil {
			first = fmt.Errorf("partition %d: %w", partition, err)
		}
	})
	return first
}

// printAll prints the records of one poll, up to each partition's end, and reports whether max records were printed.
func (r *Reader) printAll(fetches kgo.Fetches) (done bool, err error) {
	for iter := fetches.RecordIter(); !iter.Done(); {
		record := iter.Next()
		if !r.wants(record) {
			continue
		}
		if r.group != nil {
			r.group.last[record.Partition] = record
		}
		if record.Attrs.IsControl() {
			continue
		}
		if err := r.Print(record); err != nil {
			return false, err
		}
		if r.seen++; r.max > 0 && r.seen >= r.max {
			return true, nil
		}
	}
	return false, nil
}

// wants reports whether a record is in its partition's range, and drops the partition after its last one.
func (r *Reader) wants(record *kgo.Record) bool {
	if record.Offset < r.next[record.Partition] {
		return false
	}
	r.next[record.Partition] = record.Offset + 1
	if r.ends == nil {
		return true
	}
	end, open := r.ends[record.Partition]
	if record.Offset >= end-1 {
		delete(r.ends, record.Partition)
	}
	return open && record.Offset < end
}

// Span is the requested range, before the partitions' offsets are known.
type Span struct {
	From, Until Place
	Bounded     bool
	Partitions  []int32 // nil is all
	Max         int64   // records; 0 is no limit
	Committed   bool
}

// NewReader resolves the range in every requested partition.
func NewReader(ctx context.Context, kc *kgo.Client, topic string, s Span) (*Reader, error) {
	about, err := TopicDetail(ctx, kadm.NewClient(kc), topic)
	if err != nil {
		return nil, err
	}
	partitions, err := Chosen(about, s.Partitions)
	if err != nil {
		return nil, err
	}
	var written map[int32]Listed
	if s.Committed { // first, so that what is written meanwhile does not look held back
		if written, err = AskOffsets(ctx, kc, topic, partitions, LatestTime, false); err != nil {
			return nil, err
		}
	}
	readable, err := Extents(ctx, kc, topic, partitions, s.Committed)
	if err != nil {
		return nil, err
	}
	from, err := s.From.Resolve(ctx, kc, topic, readable)
	if err != nil {
		return nil, err
	}
	if err := CheckOffset(topic, s.From, readable); err != nil {
		return nil, err
	}
	r := &Reader{kc: kc, topic: topic, next: from, readable: readable, max: s.Max, probe: NewProber(kc, about, s.Committed)}
	for _, p := range partitions {
		if written[p].Err == nil && written[p].Offset > readable[p].End {
			r.Held = append(r.Held, Held{Partition: p, From: readable[p].End})
		}
	}
	if s.Bounded {
		until, err := s.Until.Resolve(ctx, kc, topic, readable)
		if err != nil {
			return nil, err
		}
		r.until, r.ends = until, ends(from, until, readable)
	}
	return r, nil
}

// ends returns where reading stops in each partition. Partitions with nothing to read are left out.
func ends(from, until map[int32]int64, readable map[int32]extent) map[int32]int64 {
	out := make(map[int32]int64, len(from))
	for p, e := range readable {
		if end := min(until[p], e.End); max(from[p], e.Start) < end {
			out[p] = end
		}
	}
	return out
}
