// Package browse pages through and searches the records of a topic, forwards or backwards, within fixed bounds of memory and work.
package browse

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/engine/group/lag"
	"github.com/tidemark-io/tidemark/internal/format/schema"
)

const (
	defaultLimit = 50
	maxLimit     = 500
	previewBytes = 400

	// One call stops after so much and returns where to continue.
	maxScanBytes = 512 << 20
	maxScanTime  = 15 * time.Second

	windowBytes         = 4 << 20 // what one step in a partition aims to read
	firstStepPartitions = 32      // whose first windows are read together
)

// Query selects records. The zero Query gives the newest committed records of all partitions.
type Query struct {
	Partition *int32 `json:"partition"`
	// Oldest reads forwards from the start; Offset and Time (ms since 1970) do so from there.
	Oldest      bool   `json:"oldest"`
	Offset      *int64 `json:"offset"`
	Time        *int64 `json:"time"`
	Text        string `json:"text"`
	Uncommitted bool   `json:"uncommitted"`
	Limit       int    `json:"limit"`
	// Rest continues an earlier search, and Since leaves out what an earlier one covered; see Result.
	Rest  map[int32]Range `json:"rest"`
	Since map[int32]int64 `json:"since"`
	// Schemas, if set, decodes keys and values before they are searched and shown.
	Schemas schema.Source `json:"-"`
	// IsScheduled says that the topic may have records that are not due.
	IsScheduled bool `json:"-"`
}

// Check returns why a query does not suit a topic.
func (q Query) Check(topic kadm.TopicDetail) error {
	switch {
	case q.Partition != nil && (*q.Partition < 0 || int(*q.Partition) >= len(topic.Partitions)):
		return fmt.Errorf("%s has no partition %d", topic.Topic, *q.Partition)
	case q.Limit < 0 || q.Limit > maxLimit:
		return fmt.Errorf("limit is from 1 to %d", maxLimit)
	case q.Time != nil && *q.Time < 0, q.Offset != nil && *q.Offset < 0:
		return errors.New("offset and time cannot be negative")
	}
	return nil
}

// Event is one line of a search's output; one field is set.
type Event struct {
	Record   *Record   `json:"record,omitempty"`
	Progress *Progress `json:"progress,omitempty"`
	Done     *Result   `json:"done,omitempty"`
}

// Progress is the work of one call so far.
type Progress struct {
	Records int64 `json:"records"`
	Bytes   int64 `json:"bytes"`
	Total   int64 `json:"total"` // offsets in the selected ranges
}

// Result ends a search.
type Result struct {
	Progress
	// TopicID changes if the topic is created again. The offsets of an earlier Result then no longer apply.
	TopicID  string          `json:"topic_id"`
	Rest     map[int32]Range `json:"rest"` // empty if everything was searched
	Ends     map[int32]int64 `json:"ends"` // for Query.Since; held back by offsets that could not be read
	Warnings []string        `json:"warnings,omitempty"`
	// Held counts the offsets after Ends that an open transaction hides, and NotDue those that wait for their time of delivery.
	Held   int64 `json:"held"`
	NotDue int64 `json:"not_due"`
}

// cursor walks one partition in windows of offsets.
type cursor struct {
	partition int32
	unread    Range
	current   Range // the window being read
	window    int64
	matches   []*Record // read and not yet emitted, in the order of the search
	frontier  int64     // timestamp of the furthest record read
	bytes     int       // in the current window
	overflow  bool      // it had more matches than were kept
	stalled   bool      // the unread offsets are left to a later call
}

func (c *cursor) finished() bool {
	return len(c.matches) == 0 && (c.stalled || c.unread.From >= c.unread.To)
}

type search struct {
	query   Query
	fetcher fetcher
	matcher matcher
	decoder *Decoder
	cursors map[int32]*cursor
	result  Result
}

// Search merges the partitions by timestamp, keeping the order of offsets within each.
func Search(ctx context.Context, client *kgo.Client, topic kadm.TopicDetail, q Query, emit func(Event) error) error {
	return run(ctx, kadm.NewClient(client), brokersOf(client), topic, q, maxScanBytes, emit)
}

func run(ctx context.Context, admin *kadm.Client, broker brokers, topic kadm.TopicDetail, q Query, maxBytes int64, emit func(Event) error) error {
	q.Limit, q.Oldest = cmp.Or(q.Limit, defaultLimit), q.Oldest || q.Offset != nil || q.Time != nil
	s := &search{query: q, matcher: newMatcher(q.Text), cursors: map[int32]*cursor{}}
	s.result = Result{TopicID: topic.ID.String(), Rest: map[int32]Range{}, Ends: map[int32]int64{}}
	s.decoder = NewDecoder(q.Schemas)
	visit := func(partition int32, r *batch.Record, outcome Outcome) { s.visit(ctx, partition, r, outcome) }
	s.fetcher = fetcher{broker, topic, q.Uncommitted, visit, s.skip}
	active := s.position(ctx, admin, topic)
	began, reported := time.Now(), time.Time{}
	spent := func() bool { return s.result.Bytes >= maxBytes || time.Since(began) >= maxScanTime }
	step := func(cursors ...*cursor) error {
		if err := s.advance(ctx, cursors...); err != nil || time.Since(reported) < 100*time.Millisecond {
			return err
		}
		reported = time.Now()
		return emit(Event{Progress: &s.result.Progress})
	}
	// The merge needs a timestamp of every partition.
	for from := 0; from < len(active); from += firstStepPartitions {
		if spent() {
			s.warn("%d partitions were not reached yet, so later pages may be out of order", len(active)-from)
			for _, c := range active[from:] {
				s.stall(c)
			}
			break
		}
		if err := step(active[from:min(from+firstStepPartitions, len(active))]...); err != nil {
			return err
		}
	}
	for s.query.Limit > 0 {
		active = slices.DeleteFunc(active, (*cursor).finished)
		if len(active) == 0 {
			break
		}
		var err error
		if c := slices.MinFunc(active, s.compare); len(c.matches) > 0 {
			err = emit(Event{Record: c.matches[0]})
			c.matches, s.query.Limit = c.matches[1:], s.query.Limit-1
		} else if spent() {
			break
		} else {
			err = step(c)
		}
		if err != nil {
			return err
		}
	}
	for _, c := range s.cursors {
		if len(c.matches) > 0 {
			s.rewind(c, c.matches[0].Offset)
		}
		if c.unread.From < c.unread.To {
			s.result.Rest[c.partition] = c.unread
		}
	}
	if err := s.decoder.unavailable; err != nil {
		s.warn("records were not decoded: %v", err)
	}
	return emit(Event{Done: &s.result})
}

// skip handles offsets of the current window that could not be read. Those that may be readable later are left to
// Result.Rest or Result.Ends.
func (s *search) skip(partition int32, r Range, why error) {
	s.warn("partition %d, offsets %d to %d are left out: %v", partition, r.From, r.To-1, why)
	switch c := s.cursors[partition]; {
	case !transient(why):
	case s.query.Oldest:
		c.unread.From = r.From
		s.stall(c)
	case errors.Is(why, errNoRecords) && r.To == s.result.Ends[partition]:
		s.result.Ends[partition] = r.From // records that are not due must not hide the older ones
	default:
		c.unread.To, c.matches, c.overflow = c.current.To, nil, false
		s.stall(c)
	}
}

// stall stops reading a partition. A tail continues from Result.Ends, so that must not pass the unread offsets.
func (s *search) stall(c *cursor) {
	c.stalled = true
	if s.query.Since != nil {
		s.result.Ends[c.partition] = c.unread.From
	}
}

func (s *search) warn(format string, args ...any) {
	if len(s.result.Warnings) < 10 {
		s.result.Warnings = append(s.result.Warnings, fmt.Sprintf(format, args...))
	}
}

// position creates a cursor for each selected partition whose leader answers.
func (s *search) position(ctx context.Context, admin *kadm.Client, topic kadm.TopicDetail) (cursors []*cursor) {
	listStarts, listEnds := admin.ListStartOffsets, admin.ListCommittedOffsets
	if s.query.Uncommitted {
		listEnds = admin.ListEndOffsets
	}
	if s.query.Time != nil {
		listStarts = func(ctx context.Context, topics ...string) (kadm.ListedOffsets, error) {
			return admin.ListOffsetsAfterMilli(ctx, *s.query.Time, topics...)
		}
	}
	written := s.listWritten(ctx, admin, topic) // first, so that what is written meanwhile does not look hidden
	starts, startErr := listStarts(ctx, topic.Topic)
	ends, endErr := listEnds(ctx, topic.Topic)
	for p := range int32(len(topic.Partitions)) {
		if s.query.Partition != nil && p != *s.query.Partition {
			continue
		}
		start, hasStart := starts.Lookup(topic.Topic, p)
		end, hasEnd := ends.Lookup(topic.Topic, p)
		if !hasStart || !hasEnd || start.Err != nil || end.Err != nil {
			s.warn("partition %d is left out: %v", p, cmp.Or(start.Err, end.Err, startErr, endErr))
			s.result.Ends[p] = s.query.Since[p]
			if rest, ok := s.query.Rest[p]; ok {
				s.result.Rest[p] = rest
			}
			continue
		}
		s.result.Ends[p] = max(end.Offset, s.query.Since[p])
		s.result.Held += max(written[p].due-end.Offset, 0)
		s.result.NotDue += max(written[p].all-max(written[p].due, end.Offset), 0)
		r := Range{max(start.Offset, s.query.Since[p]), end.Offset}
		if s.query.Offset != nil {
			r.From = max(r.From, *s.query.Offset)
		}
		if s.query.Rest != nil {
			r = Range{max(r.From, s.query.Rest[p].From), min(r.To, s.query.Rest[p].To)}
		}
		if r.From < r.To {
			s.cursors[p] = &cursor{partition: p, unread: r, window: 2}
			cursors, s.result.Total = append(cursors, s.cursors[p]), s.result.Total+r.To-r.From
		}
	}
	return cursors
}

// logEnds are where a partition ends without regard to transactions: before the first record that is not due, and after the last.
type logEnds struct{ due, all int64 }

// listWritten returns nothing if the search sees all records. It leaves out partitions that do not answer.
func (s *search) listWritten(ctx context.Context, admin *kadm.Client, topic kadm.TopicDetail) map[int32]logEnds {
	if s.query.Uncommitted && !s.query.IsScheduled {
		return nil
	}
	listed, _ := admin.ListEndOffsets(ctx, topic.Topic) // the search warns of such partitions
	ends := map[int32]logEnds{}
	byLeader := map[int32]map[lag.Partition]int64{}
	for p, end := range listed[topic.Topic] {
		if end.Err != nil {
			continue
		}
		ends[p] = logEnds{due: end.Offset}
		leader := topic.Partitions[p].Leader
		if byLeader[leader] == nil {
			byLeader[leader] = map[lag.Partition]int64{}
		}
		byLeader[leader][lag.Partition{Topic: topic.Topic, Index: p}] = end.Offset
	}
	if !s.query.IsScheduled {
		return ends
	}
	for leader, offsets := range byLeader { // only a fetch tells the high watermark
		send := func(ctx context.Context, req *kmsg.FetchRequest) (kmsg.Response, error) {
			return s.fetcher.broker(leader).Request(ctx, req)
		}
		for p, fetched := range lag.Fetch(ctx, send, kadm.TopicDetails{topic.Topic: topic}, offsets, 0) {
			ends[p.Index] = logEnds{due: offsets[p], all: fetched.HighWatermark}
		}
	}
	return ends
}

// compare orders cursors by whose turn it is.
func (s *search) compare(a, b *cursor) int {
	next := func(c *cursor) int64 {
		if len(c.matches) > 0 {
			return c.matches[0].Timestamp
		}
		return c.frontier
	}
	if s.query.Oldest {
		return cmp.Compare(next(a), next(b))
	}
	return cmp.Compare(next(b), next(a))
}

// rewind makes an offset the next one that a cursor reads.
func (s *search) rewind(c *cursor, offset int64) {
	if s.query.Oldest {
		c.unread.From = offset
	} else {
		c.unread.To = offset + 1
	}
}

// advance reads the next window of cursors that have no matches left. Windows grow until they hold about windowBytes.
func (s *search) advance(ctx context.Context, cursors ...*cursor) error {
	windows := make(map[int32]*Range, len(cursors))
	for _, c := range cursors {
		w, size := c.unread, min(c.window, c.unread.To-c.unread.From)
		if s.query.Oldest {
			w.To, c.unread.From, c.frontier = w.From+size, w.From+size, math.MinInt64
		} else {
			w.From, c.unread.To, c.frontier = w.To-size, w.To-size, math.MaxInt64
		}
		windows[c.partition], c.current, c.bytes, c.overflow = &w, w, 0, false
	}
	if err := s.fetcher.read(ctx, windows); err != nil {
		return err
	}
	for _, c := range cursors {
		step := int64(1)
		if !s.query.Oldest {
			slices.Reverse(c.matches)
			step = -1
		}
		if c.overflow {
			s.rewind(c, c.matches[len(c.matches)-1].Offset+step)
		}
		c.window = max(1, min(4*c.window, c.window*windowBytes/int64(c.bytes+1), 1<<20))
	}
	return nil
}

func (s *search) visit(ctx context.Context, partition int32, r *batch.Record, outcome Outcome) {
	c, size := s.cursors[partition], len(r.Key)+len(r.Value)
	if s.query.Oldest || c.bytes == 0 {
		c.frontier = r.Timestamp
	}
	c.bytes += size + 16
	s.result.Records, s.result.Bytes = s.result.Records+1, s.result.Bytes+int64(size)
	if s.query.Time != nil && r.Timestamp < *s.query.Time {
		return
	}
	decoded := s.decoder.Decode(ctx, r)
	if !s.matcher.matches(decoded) {
		return
	}
	if len(c.matches) >= s.query.Limit {
		c.overflow = true
		if s.query.Oldest {
			return
		}
		c.matches = c.matches[1:]
	}
	c.matches = append(c.matches, Show(partition, decoded, outcome, previewBytes))
}
