package ledger

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Finish stops the writers, fences them, and reads the topic as a read_committed consumer. It reports every acknowledged
// commit that is not visible in full, anything visible of a transaction that was not committed, partial transactions,
// duplicates, reordering, offsets that do not match the records, and a transaction that hangs until ctx ends. A compacted topic
// must have shown committed records only, and must end with each key's last one.
func (t *Transactions) Finish(ctx context.Context) []Violation {
	t.Stop()
	records, offsets, err := t.readBack(ctx)
	if err != nil {
		return []Violation{{Partition: -1, Offset: -1, What: err.Error()}}
	}
	violations := t.judge(records, offsets)
	if t.options.Compacted == "" {
		return violations
	}
	left, err := t.readBackCompacted(ctx)
	if err != nil {
		return append(violations, Violation{Partition: -1, Offset: -1, What: err.Error()})
	}
	return append(violations, t.judgeCompacted(records, left)...)
}

func (t *Transactions) readBack(ctx context.Context) (records []*kgo.Record, offsets []int64, err error) {
	c, err := t.client(kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords(), kgo.ConsumeTopics(t.options.Topic),
		kgo.FetchMaxWait(10*txnPoll))
	if err != nil {
		return nil, nil, err
	}
	defer c.Close()
	offsets = make([]int64, len(t.commits))
	for w := range offsets {
		if err := retry(ctx, func() (err error) { offsets[w], err = t.fence(ctx, c, t.name(w)); return err }); err != nil {
			return nil, nil, fmt.Errorf("writer %d cannot be fenced: %w", w, err)
		}
	}
	var ends kadm.ListedOffsets
	if err := retry(ctx, func() (err error) {
		ends, err = kadm.NewClient(c).ListEndOffsets(ctx, t.options.Topic)
		return errors.Join(err, ends.Error())
	}); err != nil {
		return nil, nil, err
	}
	next := map[int32]int64{}
	for p, end := range ends[t.options.Topic] {
		for next[p] < end.Offset {
			if ctx.Err() != nil {
				return nil, nil, fmt.Errorf("a read_committed consumer of partition %d is stuck at offset %d of %d", p, next[p], end.Offset)
			}
			c.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
				next[r.Partition] = r.Offset + 1
				if !r.Attrs.IsControl() {
					records = append(records, r)
				}
			})
		}
	}
	return records, offsets, nil
}

// fence ends a writer's last transaction, and returns the offset of its group or -1.
func (t *Transactions) fence(ctx context.Context, c *kgo.Client, name string) (int64, error) {
	req := kmsg.NewPtrInitProducerIDRequest()
	req.TransactionalID, req.TransactionTimeoutMillis = &name, 60_000
	resp, err := req.RequestWith(ctx, c)
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if err != nil {
		return -1, err
	}
	fetched, err := kadm.NewClient(c).FetchOffsets(kadm.RequireStable(ctx), name)
	o, found := fetched.Lookup(t.options.Topic, 0)
	if !found {
		return -1, err
	}
	return o.At, o.Err
}

func (t *Transactions) judge(records []*kgo.Record, offsets []int64) (violations []Violation) {
	violated := func(partition int32, offset int64, format string, args ...any) {
		violations = append(violations, Violation{partition, offset, fmt.Sprintf(format, args...)})
	}
	type sequence struct {
		writer    int
		partition int32
	}
	next, visible := map[sequence]int64{}, map[ID]int32{}
	for _, r := range records {
		id, err := ParseID(r.Key)
		s := sequence{id.Writer, r.Partition}
		switch {
		case err != nil || DigestOf(r) != DigestOf(t.record(id)):
			violated(r.Partition, r.Offset, "a record that no writer sent")
		case t.outcomes[id] == uncommitted:
			violated(r.Partition, r.Offset, "%s is visible but was never committed", id)
		case id.Seq < next[s]:
			violated(r.Partition, r.Offset, "%s is duplicated or out of order", id)
		default:
			next[s] = id.Seq + 1
			visible[id]++
		}
	}
	for id, outcome := range t.outcomes {
		if n := visible[id]; n != t.options.Partitions && (n > 0 || outcome == committed) {
			violated(-1, -1, "%s is visible in %d of %d partitions", id, n, t.options.Partitions)
		}
	}
	for w, offset := range offsets {
		if last := next[sequence{writer: w}] - 1; offset != last {
			violated(-1, -1, "the last visible transaction of writer %d is %d, but its group's offset is %d", w, last, offset)
		}
	}
	return violations
}
