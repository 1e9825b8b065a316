package ledger

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	keysPerWriter = 5
	// rereadEvery is how often the reader of the compacted topic starts again at its beginning.
	rereadEvery = time.Second
)

// ForeignKey is the key of records in the compacted topic that no check looks at.
const ForeignKey = "foreign"

// update is a transaction's record in the compacted topic. Some are tombstones, so a header names the transaction.
func (t *Transactions) update(id ID) *kgo.Record {
	r := &kgo.Record{
		Topic: t.options.Compacted, Key: fmt.Appendf(nil, "w%d-key%d", id.Writer, id.Seq%keysPerWriter),
		Headers: []kgo.RecordHeader{{Key: "transaction", Value: []byte(id.String())}},
	}
	if id.Seq%7 != 5 {
		r.Value = t.record(id).Value
	}
	return r
}

// transactionOf returns the transaction that wrote a record of the compacted topic.
func (t *Transactions) transactionOf(r *kgo.Record) (id ID, found bool) {
	if len(r.Headers) != 1 {
		return id, false
	}
	id, err := ParseID(r.Headers[0].Value)
	return id, err == nil && DigestOf(r) == DigestOf(t.update(id))
}

// readCompacted visits the committed records of the compacted topic from its start, until visit returns false or ctx ends.
func (t *Transactions) readCompacted(ctx context.Context, visit func(*kgo.Record) bool) error {
	c, err := t.client(kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.ConsumeTopics(t.options.Compacted), kgo.FetchMaxWait(10*txnPoll))
	if err != nil {
		return err
	}
	defer c.Close()
	for ctx.Err() == nil {
		for r := range c.PollFetches(ctx).RecordsAll() {
			if string(r.Key) != ForeignKey && !visit(r) {
				return nil
			}
		}
	}
	return ctx.Err()
}

// watchCompacted remembers what readers are shown while the topic is written and compacted, until ctx ends.
func (t *Transactions) watchCompacted(ctx context.Context) {
	for ctx.Err() == nil {
		once, cancel := context.WithTimeout(ctx, rereadEvery)
		_ = t.readCompacted(once, func(r *kgo.Record) bool { // it ends by its deadline
			t.mu.Lock()
			defer t.mu.Unlock()
			t.shown[shownUpdate{r.Partition, r.Offset, DigestOf(r)}] = r
			return true
		})
		cancel()
	}
}

type shownUpdate struct {
	partition int32
	offset    int64
	digest    Digest
}

// readBackCompacted returns what is left of the compacted topic, whose transactions have ended.
func (t *Transactions) readBackCompacted(ctx context.Context) (left []*kgo.Record, err error) {
	const lastKey = "end" // since the offsets before the log's end may have no records
	c, err := t.client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		return nil, err
	}
	defer c.Close()
	unfinished := map[int32]bool{}
	for p := range t.options.Partitions {
		unfinished[p] = true
		last := &kgo.Record{Topic: t.options.Compacted, Partition: p, Key: []byte(lastKey), Value: []byte{}}
		err = errors.Join(err, c.ProduceSync(ctx, last).FirstErr())
	}
	if err != nil {
		return nil, err
	}
	err = t.readCompacted(ctx, func(r *kgo.Record) bool {
		if string(r.Key) == lastKey {
			delete(unfinished, r.Partition)
		} else {
			left = append(left, r)
		}
		return len(unfinished) > 0
	})
	if err != nil {
		return nil, fmt.Errorf("a read_committed consumer of %s is stuck in partitions %v: %w", t.options.Compacted,
			slices.Sorted(maps.Keys(unfinished)), err)
	}
	return left, nil
}

// judgeCompacted compares the compacted topic with the transactions that are visible in the other one.
func (t *Transactions) judgeCompacted(records, left []*kgo.Record) (violations []Violation) {
	type key struct {
		partition int32
		name      string
	}
	visible, want, got := map[ID]bool{}, map[key]string{}, map[key]string{}
	apply := func(table map[key]string, partition int32, id ID) {
		update := t.update(id)
		table[key{partition, string(update.Key)}] = id.String()
		if update.Value == nil {
			table[key{partition, string(update.Key)}] = ""
		}
	}
	for _, r := range records {
		if id, err := ParseID(r.Key); err == nil {
			visible[id] = true
			apply(want, r.Partition, id)
		}
	}
	for _, r := range slices.Concat(slices.Collect(maps.Values(t.shown)), left) {
		if id, found := t.transactionOf(r); !found || !visible[id] {
			violations = append(violations, Violation{r.Partition, r.Offset, fmt.Sprintf("%s showed %s of %s, which was not committed",
				t.options.Compacted, r.Key, id)})
		}
	}
	for _, r := range left {
		if id, found := t.transactionOf(r); found {
			apply(got, r.Partition, id)
		}
	}
	for k, id := range want {
		if got[k] != id {
			violations = append(violations, Violation{k.partition, -1, fmt.Sprintf("%s has the value of %q for %s, not that of %q",
				t.options.Compacted, got[k], k.name, id)})
		}
	}
	return violations
}
