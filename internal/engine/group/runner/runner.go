package runner

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
)

// Options are the settings of a [Runner].
type Options struct {
	// Partitions returns the current number of partitions of the offsets topic, 0 if there is no such topic. It must be
	// set.
	Partitions func() int32

	// Open returns the log of a partition that is led here. The errors are those of package coordinator for clients. It
	// must be set.
	Open func(partition int32) (Log, error)

	// Groups holds the settings of the groups. NewID may be nil for random UUIDs.
	Groups coordinator.Config

	// AppendTimeout is how long an append may wait for room (offsets.commit.timeout.ms). The default is 5 s.
	AppendTimeout time.Duration

	// CheckpointBytes is roughly how many bytes of records, as keys and values, a start may read; twice the shard's state
	// if that is more. The default is 32 MiB.
	CheckpointBytes int64

	// Compacted says that a log cleaner compacts the partitions, so the runner writes no checkpoints.
	Compacted bool

	// RetryLoad is how long a shard whose load failed is not retried. The default is 10 s.
	RetryLoad time.Duration

	// Loaders is how many shards may read their partitions at the same time. The default is 2.
	Loaders int

	// Now is the clock; nil is time.Now. It must run at the speed of real time, as timers do. Sessions follow its
	// monotonic reading, if it has one, so that setting the clock ends none.
	Now func() time.Time
	// Wall is the clock whose time records carry, and by which offsets expire; nil is Now. It may step, and needs no monotonic reading.
	Wall func() time.Time

	Events Events
}

func (o Options) withDefaults() Options {
	if o.Groups.NewID == nil {
		o.Groups.NewID = newUUID
	}
	if o.AppendTimeout <= 0 {
		o.AppendTimeout = 5 * time.Second
	}
	if o.CheckpointBytes <= 0 {
		o.CheckpointBytes = 32 << 20
	}
	if o.RetryLoad <= 0 {
		o.RetryLoad = 10 * time.Second
	}
	if o.Loaders <= 0 {
		o.Loaders = 2
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	o.Events = o.Events.withDefaults()
	return o
}

// newUUID returns a random UUID of version 4, as text.
func newUUID() string {
	var b [16]byte
	_, _ = rand.Read(b[:]) // never fails
	b[6], b[8] = b[6]&0x0f|0x40, b[8]&0x3f|0x80
	return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
}

// Runner is a group coordinator: the shards of all partitions of the offsets topic that are led here. All methods are safe
// for concurrent use. The logs must work until [Runner.Close] returns.
type Runner struct{ pool *Pool }

// New returns a runner without shards. Nothing runs yet.
func New(o Options) *Runner {
	o = o.withDefaults()
	return &Runner{NewPool(o, func(s *Shard) Machine {
		return &groupMachine{shard: s, groups: coordinator.NewShard(o.Groups), options: &o}
	})}
}

// Call is a submitted request.
type Call struct {
	request Request
	done    chan struct{}
	answer  coordinator.Answer
}

// Done is closed when there is an answer. That may take as long as a rebalance.
func (c *Call) Done() <-chan struct{} { return c.done }

// Answer returns the answer to the request, once Done is closed.
func (c *Call) Answer() coordinator.Answer { return c.answer }

// Wait waits for the answer. If ctx ends first the answer is coordinator.ErrNotAvailable, and the request may still take
// effect.
func (c *Call) Wait(ctx context.Context) coordinator.Answer {
	if c.request == nil { // refused at once
		return c.answer
	}
	select {
	case <-c.done:
		return c.answer
	case <-ctx.Done():
		return c.request.Refuse(coordinator.ErrNotAvailable)
	}
}

func answered(a coordinator.Answer) *Call {
	c := &Call{done: make(chan struct{}), answer: a}
	close(c.done)
	return c
}

// Submit hands a request to the shard of its group and does not wait. Requests of one group are handled in the order of
// the calls. The answer never reveals anything that a crash could undo. The call always ends: with coordinator.ErrLoading
// while the shard reads its partition, with ErrNotAvailable when there is no offsets topic or the runner closes, with
// ErrNotCoordinator when the partition is not led here or its log ended.
func (r *Runner) Submit(req coordinator.Request) *Call {
	if _, ok := req.(*coordinator.TransactionalCommit); ok {
		return answered(coordinator.Refuse(req, errors.New("a transactional commit needs CommitInTransaction")))
	}
	return r.pool.Submit(req.GroupID(), groupRequest{request: req})
}

// CommitInTransaction is [Runner.Submit] for offsets that take effect when a transaction commits. The logs must be
// [PartitionLog]s.
func (r *Runner) CommitInTransaction(commit *coordinator.Commit, t Transaction) *Call {
	return r.pool.Submit(commit.Group, groupRequest{&coordinator.TransactionalCommit{Commit: *commit, ProducerID: t.ProducerID}, &t})
}

// EndTransaction appends a marker to a partition and applies or drops the transaction's offsets. The answer is a
// *coordinator.Done, once the marker is durable.
func (r *Runner) EndTransaction(partition int32, m EndMarker) *Call {
	return r.pool.SubmitTo(partition, markerRequest(m))
}

// Start makes sure that the shard of a group is running or starting, so that later requests find it loaded. It does not
// wait. Errors are those of [Runner.Submit], except ErrLoading.
func (r *Runner) Start(group string) error {
	_, err := r.pool.shardOf(group)
	return err
}

// StartAll starts the shards of all partitions that hold anything: sessions and the retention of offsets continue even
// without requests. Other shards start when they are needed.
// Call it again when leadership changes; see [Pool.Reconcile].
func (r *Runner) StartAll() { r.pool.Reconcile() }

// List asks every shard for its groups. The call's answer is a *coordinator.Listing, sorted by group; its error is
// coordinator.ErrLoading when a shard is still reading its partition.
func (r *Runner) List(ctx context.Context) *coordinator.Listing {
	calls := r.pool.Broadcast(groupRequest{request: &coordinator.List{}})
	all := &coordinator.Listing{}
	for _, c := range calls {
		select {
		case <-c.done:
		case <-ctx.Done():
			return &coordinator.Listing{Err: coordinator.ErrNotAvailable}
		}
		l, _ := c.answer.(*coordinator.Listing)
		if errors.Is(l.Err, coordinator.ErrLoading) {
			return &coordinator.Listing{Err: l.Err}
		}
		all.Groups = append(all.Groups, l.Groups...) // a failed shard coordinates nothing
	}
	slices.SortFunc(all.Groups, func(a, b coordinator.ListedGroup) int {
		if a.Group < b.Group {
			return -1
		}
		return 1
	})
	return all
}

// TopicsDeleted makes every shard remove the offsets of deleted topics. It does not wait.
func (r *Runner) TopicsDeleted() { r.pool.Broadcast(groupRequest{request: &coordinator.TopicGone{}}) }

// Close ends all shards. Parked requests are answered with coordinator.ErrNotAvailable; appended records are waited for
// until ctx ends. When it returns no goroutine of the runner is left.
func (r *Runner) Close(ctx context.Context) error { return r.pool.Close(ctx) }

// wallMs returns the time for a record, in ms since 1970.
func (o Options) wallMs() int64 {
	if o.Wall != nil {
		return o.Wall().UnixMilli()
	}
	return o.Now().UnixMilli()
}
