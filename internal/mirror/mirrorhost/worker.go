package mirrorhost

import (
	"context"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/base/ratelog"
	"github.com/tidemark-io/tidemark/internal/mirror/mirrorapi"
	"github.com/tidemark-io/tidemark/internal/mirror/mirrorfetch"
	"github.com/tidemark-io/tidemark/internal/mirror/mirrorstate"
	"github.com/tidemark-io/tidemark/internal/security/auth"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/partition"
)

const (
	// syncInterval is how often the manager looks for changes in the source, and syncTimeout how long that may take.
	syncInterval, syncTimeout = 5 * time.Second, time.Minute
	// Partitions are assigned at most every assignSoon, and at least every assignLater, since a log may be reopened.
	assignSoon, assignLater = 50 * time.Millisecond, 2 * time.Second
	clientTimeout           = 5 * time.Second
)

// worker runs one version of a mirror on this node.
type worker struct {
	*mirrorstate.Mirror
	host     *Host
	log      *slog.Logger
	patterns patterns
	secrets  *mirrorapi.Secrets
	source   *kgo.Client         // nil if the mirror cannot run
	local    *kgo.Client         // of this cluster
	copier   *mirrorfetch.Copier // nil if the mirror cannot run

	// turn is held by a pass of the manager or a promotion, so that older offsets are never committed after the last ones.
	turn     chan struct{}
	schemas  schemaSync
	problems atomic.Pointer[[]string]

	cancel  context.CancelFunc
	running sync.WaitGroup
}

func startWorker(h *Host, m *mirrorstate.Mirror) *worker {
	ctx, cancel := context.WithCancel(h.Env.Life)
	w := &worker{Mirror: m, host: h, log: h.Env.Log.With("mirror", m.Name), cancel: cancel, turn: make(chan struct{}, 1)}
	w.problems.Store(new([]string))
	if err := w.connect(); err != nil {
		w.setProblems([]string{err.Error()})
		return w
	}
	limited := ratelog.New(w.log)
	w.copier = mirrorfetch.New(mirrorfetch.Options{
		Source: w.source, SourceCluster: m.SourceCluster, Diverged: w.pausePartition,
		Fetched: func(bytes int) { h.metrics.FetchedBytes.Add(float64(bytes)) },
		Failed: func(p mirrorfetch.Partition, err error) {
			h.metrics.Errors.Inc()
			limited.Warn("a partition cannot be mirrored; retrying", "partition", p.Log.String(), "error", err)
		},
	})
	w.running.Go(func() { w.copier.Run(ctx) })
	w.running.Go(func() { w.keepAssigned(ctx) })
	w.running.Go(func() { w.keepInSync(ctx) })
	return w
}

func (w *worker) connect() (err error) {
	if w.patterns, err = compile(w.Spec); err != nil {
		return err
	}
	if w.secrets, err = w.Secrets(w.host.Keys.all()); err != nil {
		return err
	}
	w.local, err = kgo.NewClient(
		kgo.SeedBrokers("127.0.0.1:1"), // never dialled: it is no node's address, so it stands for this node
		kgo.ClientID(auth.NodeClientID+"mirror"), kgo.DisableClientMetrics(), kgo.RetryTimeout(clientTimeout), kgo.MetadataMinAge(assignSoon),
		kgo.Dialer(func(ctx context.Context, _, address string) (net.Conn, error) { return w.host.Dial(ctx, address) }),
	)
	if err != nil {
		return err
	}
	w.source, err = newSourceClient(w.Spec, w.secrets)
	return err
}

func newSourceClient(spec mirrorapi.Spec, secrets *mirrorapi.Secrets) (*kgo.Client, error) {
	opts, err := secrets.Kafka()
	if err != nil {
		return nil, err
	}
	return kgo.NewClient(append(opts,
		kgo.SeedBrokers(spec.Servers...), kgo.ClientID("tidemark-mirror"), kgo.DisableClientMetrics(),
		kgo.DialTimeout(clientTimeout), kgo.RetryTimeout(clientTimeout/2), kgo.MetadataMinAge(assignSoon),
		kgo.BrokerMaxReadBytes(256<<20),
	)...)
}

func (w *worker) close() {
	w.cancel()
	w.running.Wait()
	for _, client := range []*kgo.Client{w.source, w.local} {
		if client != nil {
			client.Close()
		}
	}
}

// setProblems replaces the problems, and logs the new ones.
func (w *worker) setProblems(problems []string) {
	before := *w.problems.Swap(&problems)
	for _, problem := range problems {
		if !slices.Contains(before, problem) {
			w.log.Warn("a mirror is incomplete", "reason", problem)
		}
	}
}

func (w *worker) pausePartition(ctx context.Context, p mirrorfetch.Partition, reason string) error {
	w.log.Error("a mirrored partition is paused", "partition", p.Log.String(), "reason", reason)
	return mirrorstate.UpdateTopic(ctx, w.host.Meta, p.Log.Topic(), p.Log.TopicID(), func(t *mirrorstate.Topic) bool {
		if t.State != partition.Mirroring || t.Paused[p.Log.Index()] != "" {
			return false
		}
		if t.Paused == nil {
			t.Paused = map[int32]string{}
		}
		t.Paused[p.Log.Index()] = reason
		return true
	})
}

// keepAssigned gives the copier the partitions that this node leads.
func (w *worker) keepAssigned(ctx context.Context) {
	for {
		changed := w.host.Meta.Changes()
		complete := w.assign(w.host.Meta.View())
		if backoff.Sleep(ctx, assignSoon) != nil {
			return
		}
		if !complete {
			continue
		}
		select {
		case <-changed:
		case <-time.After(assignLater):
		case <-ctx.Done():
		}
	}
}

func (w *worker) assign(view *meta.State) (complete bool) {
	topics, err := mirrorstate.Topics(view, w.Name)
	complete = err == nil
	var led []mirrorfetch.Partition
	var total int64
	for _, t := range topics {
		if t.State != partition.Mirroring {
			continue
		}
		total += int64(t.Partitions(view)) - int64(len(t.Paused))
		open := w.host.eachLed(t, func(log *partition.Log) {
			if t.Paused[log.Index()] == "" {
				led = append(led, copied(t, log))
			}
		})
		complete = complete && open
	}
	rate := w.Spec.BytesPerSecond
	if rate > 0 && total > 0 { // each node gets the share of its partitions
		rate = max(int64(float64(rate)*float64(len(led))/float64(total)), 1)
	}
	w.copier.Assign(led, rate)
	return complete
}

func copied(t *mirrorstate.Topic, log *partition.Log) mirrorfetch.Partition {
	return mirrorfetch.Partition{Log: log, LeaderEpoch: log.Offsets().LeaderEpoch, SourceID: t.SourceID}
}

// keepInSync follows the source while this node is the manager.
func (w *worker) keepInSync(ctx context.Context) {
	for wait := time.Duration(0); backoff.Sleep(ctx, wait) == nil; {
		if w.host.manager(w.host.Meta.View()) != w.host.Env.NodeID {
			w.setProblems(nil)
			wait = time.Second
			continue
		}
		problems := w.pass(ctx)
		if ctx.Err() == nil {
			w.setProblems(problems)
		}
		wait = syncInterval
	}
}

// takeTurn waits for the turn, which the caller gives back with release.
func (w *worker) takeTurn(ctx context.Context) (release func(), err error) {
	select {
	case w.turn <- struct{}{}:
		return func() { <-w.turn }, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// pass copies everything but records once, and returns what it could not.
func (w *worker) pass(ctx context.Context) (problems []string) {
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	release, err := w.takeTurn(ctx)
	if err != nil {
		return []string{err.Error()}
	}
	defer release()
	source, err := mirrorfetch.Topics(ctx, w.source, w.SourceCluster, nil)
	if err != nil {
		return []string{err.Error()}
	}
	problems, topicsErr := w.syncTopics(ctx, source)
	topics, listErr := mirrorstate.Topics(w.host.Meta.View(), w.Name)
	_, groupsErr := w.syncGroups(ctx, topics, false)
	for _, err := range []error{topicsErr, listErr, groupsErr, w.syncACLs(ctx), w.syncSchemas(ctx, false)} {
		if err != nil {
			w.host.metrics.Errors.Inc()
			problems = append(problems, err.Error())
		}
	}
	return problems
}
