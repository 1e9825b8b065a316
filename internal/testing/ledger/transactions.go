package ledger

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
)

// TxnOptions describe a transactional load.
type TxnOptions struct {
	Addrs      []string
	Client     []kgo.Opt // further options of every client
	Topic      string    // must exist, and have no other writers
	Partitions int32
	Writers    int // odd ones use transaction version 1, even ones version 2
	// Compacted, if set, is a compacted topic with as many partitions. Each transaction updates or deletes one key in all of them.
	Compacted string
	// Peers are further writers, which use other clients. They get the numbers from Writers on.
	Peers []TxnPeer
}

// Transactions is a load of transactional producers and the record of what they were told. Each transaction writes one
// record to every partition and commits its number as an offset; every fourth is aborted.
type Transactions struct {
	options TxnOptions
	stop    context.CancelFunc
	writers sync.WaitGroup

	mu        sync.Mutex
	outcomes  map[ID]outcome
	commits   []int // acknowledged, by writer
	lastError error
	shown     map[shownUpdate]*kgo.Record // of the compacted topic
}

type outcome int8

const (
	uncommitted outcome = iota // no commit was sent
	inDoubt                    // a commit was sent and not acknowledged
	committed
)

const txnPoll = 10 * time.Millisecond

// StartTransactions starts the writers. They survive any failure of the servers until [Transactions.Stop].
func StartTransactions(o TxnOptions) *Transactions {
	ctx, stop := context.WithCancel(context.Background())
	t := &Transactions{options: o, stop: stop, outcomes: map[ID]outcome{}, commits: make([]int, o.Writers+len(o.Peers))}
	if o.Compacted != "" {
		t.shown = map[shownUpdate]*kgo.Record{}
		t.writers.Go(func() { t.watchCompacted(ctx) })
	}
	for w := range t.commits {
		write := t.write
		if w >= o.Writers {
			write = t.writeWithPeer
		}
		t.writers.Go(func() {
			next := ID{Writer: w}
			_ = retry(ctx, func() error { // until the load stops
				err := write(ctx, &next)
				t.mu.Lock()
				defer t.mu.Unlock()
				t.lastError = err
				return err
			})
		})
	}
	return t
}

// Stop ends the writers in the middle of whatever they do, and waits for them.
func (t *Transactions) Stop() {
	t.stop()
	t.writers.Wait()
}

// WaitCommits blocks until every writer has had n more commits acknowledged.
func (t *Transactions) WaitCommits(ctx context.Context, n int) error {
	var before []int
	return retry(ctx, func() error {
		t.mu.Lock()
		defer t.mu.Unlock()
		if before == nil {
			before = append(before, t.commits...)
		}
		for w, now := range t.commits {
			if now < before[w]+n {
				return errors.Join(fmt.Errorf("ledger: writer %d has %d of %d commits", w, now-before[w], n), t.lastError)
			}
		}
		return nil
	})
}

// retry calls f until it succeeds or ctx ends, and returns its last error.
func retry(ctx context.Context, f func() error) error {
	return backoff.Every(txnPoll).Retry(ctx, func(error) bool { return true }, f)
}

// name is a writer's transactional id, and its group.
func (t *Transactions) name(writer int) string {
	return fmt.Sprintf("%s-writer-%d", t.options.Topic, writer)
}

func (t *Transactions) client(opts ...kgo.Opt) (*kgo.Client, error) {
	opts = append(opts, t.options.Client...)
	return kgo.NewClient(append(opts, kgo.SeedBrokers(t.options.Addrs...), kgo.MetadataMinAge(txnPoll),
		kgo.RetryBackoffFn(func(int) time.Duration { return 2 * txnPoll }))...)
}

// write is one incarnation of a writer. It ends at its first error.
func (t *Transactions) write(ctx context.Context, next *ID) error {
	versions := kversion.V4_0_0()
	if next.Writer%2 == 1 {
		versions = kversion.V3_5_0()
	}
	c, err := t.client(kgo.TransactionalID(t.name(next.Writer)), kgo.MaxVersions(versions), kgo.ProducerLinger(0),
		kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		return err
	}
	closeClient := sync.OnceFunc(c.Close)
	defer closeClient()
	defer context.AfterFunc(ctx, closeClient)() // a produce in flight ignores its context
	for ; err == nil; next.Seq++ {
		err = t.transact(ctx, c, *next)
	}
	return err
}

func (t *Transactions) transact(ctx context.Context, c *kgo.Client, id ID) error {
	if err := c.BeginTransaction(); err != nil {
		return err
	}
	if err := c.ProduceSync(ctx, t.records(id)...).FirstErr(); err != nil {
		return err
	}
	if err := t.commitOffset(ctx, c, id); err != nil {
		return err
	}
	if isAborted(id) {
		return c.EndTransaction(ctx, kgo.TryAbort)
	}
	return t.noteCommit(id, c.EndTransaction(ctx, kgo.TryCommit))
}

func isAborted(id ID) bool { return id.Seq%4 == 3 }

// noteCommit records the answer to a commit, and returns it.
func (t *Transactions) noteCommit(id ID, err error) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.outcomes[id] = inDoubt
	if err == nil {
		t.outcomes[id] = committed
		t.commits[id.Writer]++
	}
	return err
}

// records returns all that a transaction writes.
func (t *Transactions) records(id ID) []*kgo.Record {
	records := make([]*kgo.Record, t.options.Partitions)
	for p := range records {
		records[p] = t.record(id)
		records[p].Partition = int32(p)
		if t.options.Compacted != "" {
			update := t.update(id)
			update.Partition = int32(p)
			records = append(records, update)
		}
	}
	return records
}

func (t *Transactions) record(id ID) *kgo.Record { return newRecord(t.options.Topic, id, 16, 256) }

func (t *Transactions) commitOffset(ctx context.Context, c *kgo.Client, id ID) error {
	name := t.name(id.Writer)
	producer, epoch, err := c.ProducerID(ctx)
	if err != nil {
		return err
	}
	if id.Writer%2 == 1 {
		add := &kmsg.AddOffsetsToTxnRequest{TransactionalID: name, ProducerID: producer, ProducerEpoch: epoch, Group: name}
		if _, err := add.RequestWith(ctx, c); err != nil { // a refusal fails the commit below
			return err
		}
	}
	resp, err := (&kmsg.TxnOffsetCommitRequest{
		TransactionalID: name, Group: name, ProducerID: producer, ProducerEpoch: epoch, Generation: -1,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{{
			Topic: t.options.Topic, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: id.Seq, LeaderEpoch: -1}},
		}},
	}).RequestWith(ctx, c)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}
