package offline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/overlay"
	"github.com/tidemark-io/tidemark/internal/base/parallel"
	"github.com/tidemark-io/tidemark/internal/engine/group/txn"
	"github.com/tidemark-io/tidemark/internal/engine/logdir"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/engine/partition/journal"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metastore"
	"github.com/tidemark-io/tidemark/internal/meta/placement/regression"
	"github.com/tidemark-io/tidemark/internal/service/datadir"
	"github.com/tidemark-io/tidemark/internal/service/group/grouphost"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/vfs"
)

// RecoverPlan is the metadata that can be rebuilt from a data directory whose metadata log is lost.
type RecoverPlan struct {
	// Target is the log that is rebuilt; ClusterID and NodeID are those of the directory, from meta.properties.
	Target    string `json:"target"`
	ClusterID string `json:"cluster_id"`
	NodeID    int32  `json:"node_id"`
	// Topics are in the order of their names.
	Topics []RecoveredTopic `json:"topics"`
	// Left are directories that do not become part of a topic.
	Left []LeftDirectory `json:"left"`
	// Problems are other faults of the data directory, and what the next start does about each.
	Problems []string `json:"problems"`
	// NextProducerID is the next producer id to be assigned, at least.
	NextProducerID uint64 `json:"next_producer_id"`
	// Catalog is the store's copy of the metadata; nil if it has none.
	Catalog *RecoveredCatalog `json:"catalog,omitempty"`
	// Streams are those that are rebuilt from their objects; nil if there are none, or the catalog is complete.
	Streams *RecoveredStreams `json:"streams"`
	// Replaced is the file that keeps a backup of the stale log which is replaced; empty if there is none.
	Replaced string `json:"replaced,omitempty"`
	// EmptyStore is the store that was named, if it is missing or holds no cluster's data.
	EmptyStore string `json:"empty_store,omitempty"`
	// DeletionSuspended says that nothing is deleted until the settings are confirmed.
	DeletionSuspended bool `json:"deletion_suspended,omitempty"`

	identity  string // the cluster's id by the directory; empty if it has none
	recovered *meta.State
}

// RecoveredTopic is a topic as found in its directories.
type RecoveredTopic struct {
	Name string `json:"name"`
	ID   string `json:"id"`
	// Partitions are in the order of their numbers, and without a gap: those without a directory start empty.
	Partitions []RecoveredPartition `json:"partitions"`
	// Settings replace the topic's lost ones, such that nothing is deleted until somebody sets others.
	Settings map[string]string `json:"settings"`

	id meta.TopicID
}

// RecoveredPartition is a partition as found in its directory.
type RecoveredPartition struct {
	Index int32 `json:"index"`
	// Start and End are the offsets of the log, Bytes its size, LeaderEpoch the last that wrote to it.
	Start       int64 `json:"start_offset"`
	End         int64 `json:"end_offset"`
	Bytes       int64 `json:"bytes"`
	LeaderEpoch int32 `json:"leader_epoch"`
	// Problem says why the log cannot be opened, or that there is none.
	Problem string `json:"problem,omitempty"`
}

// LeftDirectory is a directory that stays as it is.
type LeftDirectory struct {
	Dir    string `json:"dir"`
	Reason string `json:"reason"`
}

// StreamsLostError says that a bucket holds streams whose metadata is lost and cannot be rebuilt from the objects unless
// something is left out.
type StreamsLostError struct {
	Store   string
	Objects int   // damaged or ambiguous ones
	Err     error // a [*stream.RebuildError]
}

func (e *StreamsLostError) Error() string {
	return fmt.Sprintf("%s: %v; restore a backup with 'tidemark restore', repair the objects, or leave out what is damaged", e.Store, e.Err)
}

// Unwrap returns what is damaged.
func (e *StreamsLostError) Unwrap() error { return e.Err }

// ErrNothingToRecover says that there is nothing to rebuild metadata from: no partitions, no cluster id and no streams.
var ErrNothingToRecover = errors.New("node: there is nothing to recover")

// RecoverOptions say how metadata is rebuilt.
type RecoverOptions struct {
	// Execute carries the recovery out; without it nothing changes.
	Execute bool
	// Store is the URL of the cluster's object store; empty for the one in the data directory, or none.
	Store string
	// WALStore is the URL of the cluster's WAL store. A cluster that has one is refused without it.
	WALStore string
	// NodeID is the node id to use for a directory that does not record one.
	NodeID int32
	// LeaveOut rebuilds streams without objects and logs that are damaged or ambiguous. The plan says which.
	LeaveOut bool
	// Progress is called with how many of all logs have been read, possibly by several goroutines at once. It may be nil.
	Progress func(done, total int)
	// ObjectProgress is called with how many of the bucket's objects have been read. It may be nil.
	ObjectProgress func(done, total int)
	// MetaStore is where the log is rebuilt; the zero value is the data directory.
	MetaStore metastore.MetaStore
	// ClusterID chooses among clusters that share the store. It may be empty.
	ClusterID string
	// FromCopy says that the data directory is a copy that was put back. Its metadata is then replaced although it is intact.
	FromCopy bool

	isWALLost     bool // the WALs then count as empty
	isKnownNewest bool // the store has nothing newer than the existing log
}

// RecoverMeta rebuilds a lost metadata log, in the data directory or in etcd. If the object store has a catalog, everything in
// it comes back. Otherwise topic names and ids come from directories, leader epochs from the logs, and streams from the
// objects; settings and whatever else was only in the metadata are then lost, as [RecoveredStreams] describes.
//
// An existing log is replaced only if it is empty, a copy, or older than the store; a backup of it stays in the data directory. A crash
// leaves the whole log or none. No server may use the store. It is written only with Execute, and only if streams are rebuilt
// from their objects. Errors to match: [fs.ErrExist] when there is a log that is not replaced, [*StreamsLostError], with the
// plan, vfs.ErrLocked when a server is using the directory, and [ErrNothingToRecover].
func RecoverMeta(ctx context.Context, name string, o RecoverOptions) (*RecoverPlan, error) {
	target := MetaSource{DataDir: name, MetaStore: o.MetaStore}
	d, err := lockDataDir(ctx, name, o.Execute, true)
	if err != nil {
		return nil, err
	}
	defer func() { _ = d.Root.Close() }()
	if d.Identity.ClusterID == "" {
		d.Node = o.NodeID
	}
	o.Store, o.NodeID = storeURL(o.Store, name), d.Node
	old, err := target.existing(ctx)
	if err != nil {
		return nil, err
	}
	cluster, known := cmp.Or(d.Identity.ClusterID, o.ClusterID), (*meta.State)(nil)
	if old != nil && old.State.Index() > 0 {
		cluster, known = cmp.Or(cluster, old.ClusterID), old.State
		if cluster != old.ClusterID {
			return nil, existsError(true, target)
		}
	}
	if o.ClusterID != "" && o.ClusterID != cluster {
		return nil, &datadir.IdentityError{File: path.Join(name, "meta.properties"), What: "cluster id", Got: cluster, Expected: o.ClusterID}
	}
	r, err := openStore(ctx, o, cluster)
	if err != nil {
		return nil, err
	}
	defer r.close()
	if o.FromCopy && (known == nil || known.Clustered() || o.MetaStore.URL != "") {
		return nil, fmt.Errorf("%s is not a copy of a single node's data directory with its metadata", name)
	}
	if known != nil {
		stale, err := r.isStale(ctx, known)
		if err != nil || (!stale && !o.FromCopy) {
			return nil, cmp.Or(err, existsError(true, target))
		}
		o.isKnownNewest = !stale
	}
	if old != nil && o.Execute {
		if err := target.awaitStopped(ctx); err != nil {
			return nil, err
		}
	}
	if r != nil {
		cluster = r.cluster
	}
	plan := &RecoverPlan{Target: target.String(), ClusterID: d.ClusterID(cluster), NodeID: d.Node, Left: d.unused(), identity: cluster}
	if known != nil {
		plan.Replaced = replacedFile(name, old)
	}
	state, err := d.recoverState(ctx, r, o, plan, known)
	plan.recovered = state
	if err != nil || !o.Execute {
		return plan, err
	}
	if old != nil {
		if err := target.remove(ctx, old); err != nil {
			return plan, err
		}
	}
	return plan, target.install(ctx, plan.ClusterID, state)
}

// recoverState completes the plan and returns the state to install. known is the state that is replaced, or nil.
func (d *dataDir) recoverState(
	ctx context.Context, r *storeRecovery, o RecoverOptions, plan *RecoverPlan, known *meta.State,
) (*meta.State, error) {
	plan.Topics, plan.Left = d.recoverTopics(plan.Left, true)
	if err := d.readLogs(ctx, plan.Topics, o.Progress); err != nil {
		return nil, err
	}
	if o.isKnownNewest {
		return d.recoverFromStore(ctx, r, o, plan, known)
	}
	state, err := r.newest(ctx, known)
	if err != nil {
		return nil, err
	}
	if state != nil {
		return d.recoverFromStore(ctx, r, o, plan, state)
	}
	if r != nil && len(r.owners) > 1 {
		return nil, fmt.Errorf("the object store %s is shared and has no catalog of cluster %s, so its objects cannot be told from "+
			"the others': restore a backup", r.store, r.cluster)
	}
	_, _, plan.Problems = r.report(nil)
	plan.Problems = append(plan.Problems, d.problems...)
	now := time.Now()
	state, err = plan.state(now.UnixMilli())
	if err != nil {
		return nil, err
	}
	state, err = regression.Mark(state)
	if err != nil {
		return nil, err
	}
	plan.NextProducerID = state.NextProducerID()
	streams, err := plan.recoverStreams(ctx, o, now)
	if err != nil {
		return nil, err
	}
	if len(plan.Topics) == 0 && streams.isEmpty() && d.Identity.ClusterID == "" {
		return nil, nothingToRecover(d.Path, o.Store)
	}
	if o.Store != "" && streams.isEmpty() && (r == nil || len(r.owners) == 0) {
		plan.EmptyStore = streamhost.PublicURL(o.Store)
	}
	if !o.Execute {
		return state, nil
	}
	state, err = r.execute(ctx, state, d.Path)
	if err != nil || streams.isEmpty() {
		return state, err
	}
	return streams.execute(ctx, o, plan.ClusterID, state, scratchFile(d.Path))
}

func nothingToRecover(dataDir, store string) error {
	if store == "" {
		return fmt.Errorf("%w in %s", ErrNothingToRecover, dataDir)
	}
	return fmt.Errorf("%w in %s, and the object store %s is missing or holds no cluster's data", ErrNothingToRecover, dataDir,
		streamhost.PublicURL(store))
}

// unused lists directories that certainly belong to no partition.
func (d *dataDir) unused() (left []LeftDirectory) {
	for _, dir := range d.Found.Strays {
		left = append(left, LeftDirectory{dir.Name.String(), "it had been moved aside; rename it to take it back"})
	}
	for _, name := range d.Found.Deleted {
		left = append(left, LeftDirectory{name.String(), "its topic was being deleted"})
	}
	return left
}

// recoverTopics groups directories into topics. Where directories of one name belong to several topics, the one with the
// most partitions wins. With byName, directories too damaged to name their topic are assigned by their own names.
func (d *dataDir) recoverTopics(left []LeftDirectory, byName bool) ([]RecoveredTopic, []LeftDirectory) {
	found := map[string]map[meta.TopicID][]int32{}
	var damaged []datadir.FoundDir
	for _, dir := range d.Found.Partitions {
		p := dir.Name.Partition
		var spoilt *logdir.FormatError
		switch {
		case byName && errors.As(dir.Err, &spoilt):
			damaged = append(damaged, dir)
			continue
		case dir.Err != nil:
			left = append(left, LeftDirectory{dir.Name.String(), dir.Err.Error()})
			continue
		}
		if found[p.Topic] == nil {
			found[p.Topic] = map[meta.TopicID][]int32{}
		}
		found[p.Topic][dir.Topic] = append(found[p.Topic][dir.Topic], p.Index)
	}
	d.adoptDamaged(found, damaged)
	var topics []RecoveredTopic
	for _, name := range slices.Sorted(maps.Keys(found)) {
		ids := byPartitions(found[name])
		topics = append(topics, newRecoveredTopic(name, ids[0], found[name][ids[0]]))
		for _, other := range ids[1:] {
			for _, index := range found[name][other] {
				left = append(left, LeftDirectory{
					logdir.Partition{Topic: name, Index: index}.String(), "it is of another topic of that name, " + other.String(),
				})
			}
		}
	}
	return topics, left
}

// byPartitions returns the ids of topics of one name, the one with the most partitions first.
func byPartitions(indexes map[meta.TopicID][]int32) []meta.TopicID {
	return slices.SortedFunc(maps.Keys(indexes), func(a, b meta.TopicID) int {
		return cmp.Or(cmp.Compare(len(indexes[b]), len(indexes[a])), strings.Compare(a.String(), b.String()))
	})
}

// adoptDamaged assigns directories with a damaged partition.metadata to the topic in their names; the next start rewrites
// the file accordingly. If no other directory knows the topic's id, the topic gets a new one.
func (d *dataDir) adoptDamaged(byName map[string]map[meta.TopicID][]int32, damaged []datadir.FoundDir) {
	for _, dir := range damaged {
		p := dir.Name.Partition
		if byName[p.Topic] == nil {
			byName[p.Topic] = map[meta.TopicID][]int32{meta.TopicID(logdir.NewUUID()): nil}
			d.problem("the id of topic %s is lost, and it gets a new one", p.Topic)
		}
		id := byPartitions(byName[p.Topic])[0]
		byName[p.Topic][id] = append(byName[p.Topic][id], p.Index)
		d.problem("%s: it is taken by its name, and the next start makes its %s again: %v", p, logdir.MetadataFile, dir.Err)
	}
}

func newRecoveredTopic(name string, id meta.TopicID, indexes []int32) RecoveredTopic {
	t := RecoveredTopic{Name: name, ID: id.String(), id: id, Settings: safeSettings(name)}
	t.Partitions = make([]RecoveredPartition, slices.Max(indexes)+1)
	for i := range t.Partitions {
		t.Partitions[i].Index = int32(i)
		if !slices.Contains(indexes, int32(i)) {
			t.Partitions[i].Problem = "there is no directory: it begins empty"
		}
	}
	return t
}

// safeSettings keep every record that the topic's lost settings might have kept.
func safeSettings(topic string) map[string]string {
	switch topic {
	case grouphost.OffsetsTopic:
		return grouphost.OffsetsSettings()
	case txn.Topic:
		return grouphost.TxnTopicSettings()
	}
	return map[string]string{"retention.ms": "-1", "retention.bytes": "-1"}
}

// readLogs opens every log as a start would, over its files and without changing them.
func (d *dataDir) readLogs(ctx context.Context, topics []RecoveredTopic, progress func(done, total int)) error {
	logs, err := d.afterReplay()
	if err != nil {
		return err
	}
	said, damage := logdir.ReadCheckpoints(d.FS, d.Path)
	d.said = said
	if damage != nil {
		d.problem("checkpoints are damaged; the next start keeps them aside and rebuilds them: %v", damage)
	}
	type place struct {
		topic string
		p     *RecoveredPartition
	}
	var all []place
	for _, t := range topics {
		for i := range t.Partitions {
			if t.Partitions[i].Problem == "" {
				all = append(all, place{t.Name, &t.Partitions[i]})
			}
		}
	}
	done := make(chan struct{}, len(all))
	return parallel.Each(ctx, len(all), scanWorkers, func(i int) {
		if err := d.readLog(logs, all[i].topic, all[i].p); err != nil {
			all[i].p.Problem = err.Error()
		}
		done <- struct{}{}
		if progress != nil {
			progress(len(done), len(all))
		}
	})
}

// afterReplay returns the files as they are after a start has replayed the journal, which may hold the only records of a
// leader epoch. Records that a start would not restore are noted.
func (d *dataDir) afterReplay() (vfs.FS, error) {
	clean, err := d.Root.HasCleanShutdown()
	if err != nil || clean {
		return d.FS, err
	}
	view := overlay.New(d.FS)
	leftAlone := func(file, reason string) {
		d.problem("%s: a start would not restore its records from the journal: %s", file, reason)
	}
	options := journal.ReplayOptions{FS: view, Dir: d.Path, LeftAlone: leftAlone, Salvage: true}
	done, err := partition.ReplayJournal(options, d.JournaledDirs(meta.Empty()))
	if done.Damaged != nil {
		d.problem("the journal is damaged, and records that were acknowledged just before the stop may be lost; a start restores what is in "+
			"front of the damage and keeps it: %v", done.Damaged)
	}
	return view, err
}

// readLog opens a log as a start would. If it does not open, its last leader epoch is still read.
func (d *dataDir) readLog(logs vfs.FS, topic string, p *RecoveredPartition) error {
	dir := d.PartitionPath(topic, p.Index)
	quiet := kafkalog.Events{SetAside: func(kafkalog.SetAsideEvent) {}} // nothing is really changed
	env := kafkalog.NewEnv(kafkalog.EnvOptions{FS: overlay.New(logs), Events: quiet})
	l, err := kafkalog.Open(env, dir, kafkalog.Options{RecoveryPoint: d.proven(logdir.Partition{Topic: topic, Index: p.Index})})
	if err != nil {
		if epochs, _ := kafkalog.ReadEpochFile(logs, dir+"/leader-epoch-checkpoint"); len(epochs) > 0 {
			p.LeaderEpoch = epochs[len(epochs)-1].Epoch
		}
		return errors.Join(err, env.Close())
	}
	p.Start, p.End, p.Bytes = l.LogStart(), l.LogEnd(), l.Size()
	p.LeaderEpoch, _ = l.LatestEpoch()
	return errors.Join(l.Close(), env.Close())
}

// state returns the metadata that the plan comes to.
func (plan *RecoverPlan) state(nowMs int64) (*meta.State, error) {
	s, index := meta.Empty(), uint64(0)
	apply := func(c meta.Command) error {
		index++
		var results []meta.Result
		s, results = s.Apply(index, meta.Entry{Node: plan.NodeID, NowMs: nowMs, Commands: []meta.Command{c}})
		return results[0].Err()
	}
	for _, c := range append(s.InheritIDs(uint64(max(nowMs, 1))), s.PassProducerIDs(time.UnixMilli(nowMs))...) {
		if err := apply(c); err != nil {
			return nil, err
		}
	}
	epoch := plan.leaderEpoch()
	for _, t := range plan.Topics {
		adopt := meta.AdoptTopic{ID: t.id, Name: t.Name, Configs: t.Settings}
		for range t.Partitions {
			adopt.LeaderEpochs = append(adopt.LeaderEpochs, epoch)
		}
		if err := apply(adopt); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// leaderEpoch is one that no client can know of any partition: one more than the highest that has records, since the last
// may have had none. An unclean start raises those of all partitions, so an idle one is not ahead of the others.
func (plan *RecoverPlan) leaderEpoch() int32 {
	highest := int32(0)
	for _, t := range plan.Topics {
		for _, p := range t.Partitions {
			highest = max(highest, p.LeaderEpoch)
		}
	}
	return min(highest, math.MaxInt32-1) + 1
}
