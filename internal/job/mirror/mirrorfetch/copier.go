// Package mirrorfetch copies partitions of another cluster into the logs that this node leads, at the same offsets.
package mirrorfetch

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/semaphore"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/mirrorapi"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
)

const (
	// The source's leaders are looked up after an error or a new assignment, and otherwise now and then.
	minRefresh      = 100 * time.Millisecond
	maxRefresh      = 10 * time.Second
	metadataTimeout = 5 * time.Second
)

// Partition is a log that this node leads in an epoch.
type Partition struct {
	Log         *partition.Log
	LeaderEpoch int32
	// SourceID is the id that the topic had in the source when it was first mirrored, or zero.
	SourceID [16]byte
	// FirstEnd is where the partition ended in the source then, or 0. The copy up to there is the first copy.
	FirstEnd int64
}

// Options are the dependencies of a [Copier]. The functions are called from several goroutines.
type Options struct {
	Source *kgo.Client
	// Connections is a hook of Source.
	Connections *Connections
	// SourceCluster is the id that the source must have, unless it is empty.
	SourceCluster string
	// Diverged durably pauses a partition. The caller then leaves it out of the next assignment.
	Diverged func(ctx context.Context, p Partition, reason string) error
	// OwesKeyCheck reports whether the keys of a partition have yet to be compared with the source's. SetKeyCheck durably records that.
	OwesKeyCheck func(Partition) bool
	SetKeyCheck  func(ctx context.Context, p Partition, isOwed bool) error
	Failed       func(Partition, error)
	Fetched      func(bytes int)
	// Log gets the stacks of panics.
	Log *slog.Logger
}

// Copier copies the partitions of one mirror. It is safe for concurrent use.
type Copier struct {
	o     Options
	limit limiter
	wake  chan struct{}
	// job has the failures and the backoff of each partition. It logs nothing, since an outage of the source fails thousands.
	job *supervisor.Job
	// comparing lets one partition at a time compare its keys, which bounds the memory.
	comparing *semaphore.Weighted

	mu       sync.Mutex
	assigned map[Partition]*status // replaced, never changed
}

// New returns a copier without partitions.
func New(o Options) *Copier {
	job := supervisor.NewJob(supervisor.Options{Backoff: retryPolicy, Transient: func(error) bool { return true }, TransientFor: reportAfter})
	return &Copier{o: o, wake: make(chan struct{}, 1), job: job, comparing: semaphore.NewWeighted(1)}
}

// Assign sets the partitions to copy, and how many bytes a second they may fetch together; 0 is no limit.
func (c *Copier) Assign(partitions []Partition, rate int64) {
	c.limit.set(rate)
	c.mu.Lock()
	defer c.mu.Unlock()
	next := make(map[Partition]*status, len(partitions))
	for _, p := range partitions {
		next[p] = c.assigned[p]
		if next[p] == nil {
			next[p] = c.newStatus(p)
		}
	}
	for p := range c.assigned {
		if next[p] == nil {
			c.job.Report(p.Log.String(), nil)
		}
	}
	if !maps.Equal(next, c.assigned) {
		c.assigned = next
		c.refresh()
	}
}

func (c *Copier) newStatus(p Partition) *status {
	s := &status{}
	s.keys.store = func(ctx context.Context, isOwed bool) error {
		ctx, cancel := context.WithTimeout(ctx, metadataTimeout)
		defer cancel()
		return c.o.SetKeyCheck(ctx, p, isOwed)
	}
	if c.o.OwesKeyCheck(p) {
		s.keys.below = p.Log.Offsets().LogEnd
	}
	return s
}

// checkKeys compares the keys of a partition with the source's, after [keyCheck.begin] has returned below.
func (c *Copier) checkKeys(ctx context.Context, r route, s *status, sourceStart, below int64) {
	err := c.comparing.Acquire(ctx, 1)
	if err == nil {
		err = supervisor.Guard(c.o.Log, func() error { return compareKeys(ctx, r.partition.Log, c.readSource(r), sourceStart, maxSuspects) })
		c.comparing.Release(1)
	}
	if errors.As(err, new(divergence)) {
		c.fail(ctx, r.partition, s, err)
	}
	s.keys.end(ctx, below, err)
}

// Report adds what is known of the source to the description of a partition, if it is assigned.
func (c *Copier) Report(p Partition, to *mirrorapi.Partition) {
	s := c.assignment()[p]
	if s == nil {
		return
	}
	s.report(to)
	isOwed, failure := s.keys.state()
	switch {
	case failure != nil:
		to.State = mirrorapi.Failing
		to.Reason = fmt.Sprintf("comparing the keys with the source's: %v", failure)
	case isOwed && to.State == mirrorapi.Mirroring && to.Lag == 0:
		to.State = mirrorapi.Starting
		to.Reason = "comparing the keys with the source's, which was compacted before it was copied"
	}
	if err := c.job.Failure(p.Log.String()); err != nil {
		to.State = mirrorapi.Failing
		to.Reason = err.Error()
	}
}

// fail records an error of a partition, and pauses it if retrying cannot help.
func (c *Copier) fail(ctx context.Context, p Partition, s *status, err error) {
	s.failed()
	c.job.Report(p.Log.String(), err)
	c.o.Failed(p, err)
	reason, isDivergence := errors.AsType[divergence](err)
	if isDivergence {
		_ = c.o.Diverged(ctx, p, string(reason)) // the next attempt finds it again
	}
}

func (c *Copier) assignment() map[Partition]*status {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.assigned
}

func (c *Copier) refresh() {
	supervisor.Wake(c.wake)
}

// Run copies until ctx ends, and returns nil when nothing more is appended.
func (c *Copier) Run(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx) // stops the fetchers after a panic, too
	defer cancel()
	fetchers := map[int32]*fetcher{}
	cursors := map[route]*cursor{}
	for incomplete := 0; ctx.Err() == nil; {
		assigned := c.assignment()
		routes := c.routes(ctx, assigned, cursors)
		cursors = c.keepCursors(cursors, routes, assigned)
		c.distribute(ctx, cursors, fetchers, &running)
		wait := maxRefresh
		if len(routes) < len(assigned) {
			wait = retryPolicy.Delay(incomplete)
			incomplete++
		} else {
			incomplete = 0
		}
		c.job.Wait(ctx, minRefresh, nil)
		c.job.Wait(ctx, wait, c.wake)
	}
	return nil
}

// keepCursors returns a cursor for each route: the previous one, unless the route or the assignment is new.
func (c *Copier) keepCursors(previous map[route]*cursor, routes []route, assigned map[Partition]*status) map[route]*cursor {
	next := map[route]*cursor{}
	for _, r := range routes {
		status := assigned[r.partition]
		next[r] = previous[r]
		if next[r] == nil || next[r].status != status {
			next[r] = &cursor{route: r, log: r.partition.Log, source: c.readSource(r), status: status, keys: &status.keys}
		}
	}
	return next
}

// distribute gives each broker's cursors to its fetcher, and starts and stops fetchers as needed.
func (c *Copier) distribute(ctx context.Context, cursors map[route]*cursor, fetchers map[int32]*fetcher, running *sync.WaitGroup) {
	byBroker := map[int32][]*cursor{}
	for r, cursor := range cursors {
		byBroker[r.broker] = append(byBroker[r.broker], cursor)
	}
	for broker, f := range fetchers {
		if byBroker[broker] == nil {
			f.stop()
			delete(fetchers, broker)
		}
	}
	for broker, list := range byBroker {
		if f := fetchers[broker]; f != nil {
			f.cursors.Store(&list)
			continue
		}
		life, stop := context.WithCancel(ctx)
		f := &fetcher{copier: c, broker: broker, stop: stop, running: running}
		f.cursors.Store(&list)
		fetchers[broker] = f
		running.Go(func() { f.run(life) })
	}
}

// routes finds the source's leader of each partition. Those without one get an error in their status. While the source does not
// answer, the previous routes stay.
func (c *Copier) routes(ctx context.Context, assigned map[Partition]*status, previous map[route]*cursor) (routes []route) {
	if len(assigned) == 0 {
		return nil
	}
	names := map[string]bool{}
	for p := range assigned {
		names[p.Log.Topic()] = true
	}
	topics, err := Topics(ctx, c.o.Source, c.o.SourceCluster, slices.Collect(maps.Keys(names)))
	kept := map[Partition]route{}
	if err != nil && !errors.Is(err, errOtherCluster) {
		for r := range previous {
			kept[r.partition] = r
		}
	}
	for p, s := range assigned {
		if r, ok := kept[p]; ok {
			routes = append(routes, r)
			continue
		}
		var r route
		failure := err
		if err == nil {
			r, failure = locate(p, topics[p.Log.Topic()])
		}
		if failure == nil {
			routes = append(routes, r)
			continue
		}
		if ctx.Err() != nil {
			return nil
		}
		c.fail(ctx, p, s, failure)
	}
	return routes
}

func locate(p Partition, t *kmsg.MetadataResponseTopic) (route, error) {
	switch {
	case t == nil || t.ErrorCode == kerr.UnknownTopicOrPartition.Code:
		return route{}, errors.New("the source no longer has the topic")
	case t.ErrorCode != 0:
		return route{}, fmt.Errorf("the source answers %w", kerr.ErrorForCode(t.ErrorCode))
	case p.SourceID != [16]byte{} && t.TopicID != p.SourceID:
		return route{}, diverged("the topic was deleted and re-created in the source")
	case int(p.Log.Index()) >= len(t.Partitions):
		return route{}, errors.New("the source has no such partition")
	}
	source := t.Partitions[p.Log.Index()]
	if source.Leader < 0 || source.Partition != p.Log.Index() {
		return route{}, errors.New("the partition has no leader in the source")
	}
	return route{partition: p, broker: source.Leader, sourceEpoch: source.LeaderEpoch, topicID: t.TopicID}, nil
}

var errOtherCluster = errors.New("another cluster answers at the source's address")

// Topics describes the named topics of a source, or all of them for nil, with their partitions in order. It creates none. The
// source must have the id cluster, unless that is empty.
func Topics(ctx context.Context, source *kgo.Client, cluster string, names []string) (map[string]*kmsg.MetadataResponseTopic, error) {
	ctx, cancel := context.WithTimeout(ctx, metadataTimeout)
	defer cancel()
	req := kmsg.NewPtrMetadataRequest()
	for _, name := range names {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	resp, err := req.RequestWith(ctx, source)
	if errors.Is(err, kerr.SaslAuthenticationFailed) {
		return nil, fmt.Errorf("the source refuses the login: %w", err)
	}
	if err != nil {
		return nil, fmt.Errorf("the source does not answer: %w", err)
	}
	if cluster != "" && resp.ClusterID != nil && *resp.ClusterID != cluster {
		return nil, fmt.Errorf("%w: its id is %q, not %q", errOtherCluster, *resp.ClusterID, cluster)
	}
	topics := map[string]*kmsg.MetadataResponseTopic{}
	for _, t := range resp.Topics {
		if t.Topic == nil {
			continue
		}
		t.Partitions = slices.SortedFunc(slices.Values(t.Partitions), func(a, b kmsg.MetadataResponseTopicPartition) int {
			return int(a.Partition) - int(b.Partition)
		})
		topics[*t.Topic] = &t
	}
	return topics, nil
}
