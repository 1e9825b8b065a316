package grouphost

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
	"github.com/tidemark-io/tidemark/internal/engine/group/runner"
	"github.com/tidemark-io/tidemark/internal/engine/group/txn"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/group/statetopic"
	"github.com/tidemark-io/tidemark/internal/service/observe"
)

// Defaults of [TxnConfig], which are Kafka's.
const (
	DefaultTxnPartitions   = 50
	DefaultTxnMaxTimeout   = 15 * time.Minute
	DefaultTxnIDExpiration = 7 * 24 * time.Hour
)

// TxnConfig configures the transaction coordinator. Zero values take the defaults.
type TxnConfig struct {
	Partitions   int32         // transaction.state.log.num.partitions, used when the topic is created
	MaxTimeout   time.Duration // transaction.max.timeout.ms
	IDExpiration time.Duration // transactional.id.expiration.ms
}

// TxnOptions are the dependencies of a [TxnHost]. All must be set.
type TxnOptions struct {
	TxnConfig
	statetopic.Cluster

	// Groups is the group coordinator, and Offsets its topic.
	Groups  *runner.Runner
	Offsets *statetopic.Topic

	// NewProducerID returns an id that was never used before.
	NewProducerID func(context.Context) (int64, error)

	// SyncMetadata returns when Topics reflects every change that was committed before the call.
	SyncMetadata func(context.Context) error

	// RaiseLeaderEpoch proposes a new leader epoch for a partition, unless this node no longer leads it in the given one.
	RaiseLeaderEpoch func(ctx context.Context, topic string, index, epoch int32) error

	// LostFrom has, by topic and partition, the offsets from which logs may have lost records with a WAL store. It may be nil.
	LostFrom map[backend.TopicID]map[int32]int64
	// LostAtMs is when the latest of those losses was recorded, since 1970.
	LostAtMs int64
}

// TxnHost is a node's transaction coordinator. It is safe for concurrent use.
type TxnHost struct {
	options TxnOptions
	topic   *statetopic.Topic
	shards  *runner.Pool
	metrics observe.TransactionMetrics

	unanswered unansweredMarkers
	shortened  shortenedLogs
}

var _ backend.Transactions = (*TxnHost)(nil)

// OpenTxns starts the coordinator. The caller closes it, before the group coordinator.
func OpenTxns(o TxnOptions) *TxnHost {
	unusedKey, _ := txn.Record{}.Encode() // no producer has an empty transactional id
	h := &TxnHost{options: o, topic: &statetopic.Topic{
		Cluster: o.Cluster, Name: txn.Topic, Coordinator: "transaction coordinator",
		InitialPartitions: cmp.Or(o.Partitions, DefaultTxnPartitions), Settings: TxnTopicSettings(),
		Leaders: o.Offsets.Leaders, UnusedKey: unusedKey,
	}}
	h.shards = runner.NewPool(h.topic.RunnerOptions(), h.newMachine)
	h.metrics = observe.Transactions(o.Env.Reg, h.summary)
	h.watchShortenedLogs()
	h.Reconcile()
	return h
}

// TxnTopicSettings are the settings that __transaction_state is created with.
func TxnTopicSettings() map[string]string {
	return map[string]string{
		"cleanup.policy": "compact", "compression.type": "uncompressed", "segment.bytes": "104857600",
		"unclean.leader.election.enable": "false",
	}
}

// Reconcile loads and unloads shards after a change of leadership.
func (h *TxnHost) Reconcile() { h.shards.Reconcile() }

// Close stops every shard. The next coordinator writes the markers that are still missing.
func (h *TxnHost) Close(ctx context.Context) error { return h.shards.Close(ctx) }

// Find implements backend.Transactions.
func (h *TxnHost) Find(ctx context.Context, id string) (int32, error) { return h.topic.Find(ctx, id) }

// Submit implements backend.Transactions.
func (h *TxnHost) Submit(req txn.Request) backend.GroupCall {
	return h.shards.Submit(req.TransactionalID(), req)
}

// List implements backend.Transactions.
func (h *TxnHost) List(ctx context.Context) ([]txn.Record, error) {
	if h.topic.Opening() {
		return nil, coordinator.ErrLoading
	}
	h.Reconcile() // leadership may just have come here
	all, err := h.states(ctx)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(all, func(a, b txn.Record) int { return cmp.Compare(a.ID, b.ID) })
	return all, nil
}

// states returns the ids of the shards that answer, and the error of one that does not.
func (h *TxnHost) states(ctx context.Context) (all []txn.Record, err error) {
	for _, call := range h.shards.Broadcast(&txn.List{}) {
		a := call.Wait(ctx).(*txn.Answer)
		all = append(all, a.States...)
		if !errors.Is(a.Err, coordinator.ErrNotCoordinator) {
			err = cmp.Or(err, a.Err)
		}
	}
	return all, err
}

// scrapeTimeout keeps a stalled disk from stalling the metrics too.
const scrapeTimeout = time.Second

func (h *TxnHost) summary() observe.TransactionSummary {
	ctx, cancel := context.WithTimeout(h.options.Env.Life, scrapeTimeout)
	defer cancel()
	all, _ := h.states(ctx)
	s, now := observe.TransactionSummary{IDs: len(all)}, h.options.Env.Now()
	for _, r := range all {
		if r.State.Status.Open() {
			s.Open++
			s.Oldest = max(s.Oldest, now.Sub(time.UnixMilli(r.State.StartedMs)))
		}
	}
	return s
}
