package offline

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"syscall"

	"github.com/tidemark-io/tidemark/internal/base/overlay"
	"github.com/tidemark-io/tidemark/internal/engine/logdir"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/embedded"
	"github.com/tidemark-io/tidemark/internal/meta/etcd"
	"github.com/tidemark-io/tidemark/internal/meta/metastore"
	"github.com/tidemark-io/tidemark/internal/service/datadir"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicview"
	"github.com/tidemark-io/tidemark/vfs"
)

// MetaSource says which metadata log a tool uses: the one at MetaStore's URL if it has one, and otherwise the file in the
// data directory, whose server must not run.
type MetaSource struct {
	DataDir string
	metastore.MetaStore
}

// file is the metadata file in the data directory.
func (s MetaSource) file() string { return path.Join(s.DataDir, metastore.File) }

// open opens the log for reading.
func (s MetaSource) open(ctx context.Context) (meta.Backend, error) {
	if s.URL != "" {
		return metastore.OpenCluster(ctx, s.MetaStore, "", true, 0)
	}
	return embedded.OpenToRead(s.file())
}

// String names the log.
func (s MetaSource) String() string {
	if s.URL != "" {
		return s.URL
	}
	return s.file()
}

// InspectMeta reads all of a metadata log and changes nothing. Errors to match: [*meta.MissingError], [*meta.LockedError]
// while a server has the file, and [*meta.CorruptError] for a file that is damaged so that nothing of it can be used.
func InspectMeta(ctx context.Context, s MetaSource) (*meta.Inspection, error) {
	b, err := s.open(ctx)
	if err != nil {
		return nil, err
	}
	found, err := meta.Inspect(ctx, b)
	return found, errors.Join(err, b.Close())
}

// RestorePlan is what a restore does, or would do.
type RestorePlan struct {
	// Target is the log that is restored, and ClusterID the cluster that it belongs to.
	Target    string `json:"target"`
	ClusterID string `json:"cluster_id"`
	// Topics and Partitions are those of the backup.
	Topics     int   `json:"topics"`
	Partitions int64 `json:"partitions"`
	// Missing are partitions of the backup without a directory in the data directory: they start empty. Unknown are
	// directories that the backup does not know: the next start moves them aside.
	Missing []string `json:"missing"`
	Unknown []string `json:"unknown"`
	// NextProducerID is the next producer id to be assigned.
	NextProducerID uint64 `json:"next_producer_id"`
	// Left are directories whose topic no start can determine: they are not served.
	Left []LeftDirectory `json:"left"`
	// Problems are other faults of the data directory, and what the next start does about each.
	Problems []string `json:"problems"`
	// LeaderEpochsRaised is how far the leader epochs of all partitions are above the backup's.
	LeaderEpochsRaised int32 `json:"leader_epochs_raised"`
	// Catalog is the newer copy of the metadata in the object store that is restored in place of the backup; nil if there is none.
	Catalog *RecoveredCatalog `json:"catalog,omitempty"`
	// Streams are those that are rebuilt from their objects; nil if none are.
	Streams *RecoveredStreams `json:"streams,omitempty"`
	// StoreUnchecked says that the cluster uses an object store which was not found. A node refuses to start if it is newer.
	StoreUnchecked bool `json:"store_unchecked,omitempty"`
	// DeletionSuspended says that nothing is deleted until the settings are confirmed.
	DeletionSuspended bool `json:"deletion_suspended,omitempty"`
}

// RestoreOptions say how a backup is restored.
type RestoreOptions struct {
	// Execute carries the restore out; without it nothing changes.
	Execute bool
	// SkipProducerIDs is how many producer ids to skip, because servers may have assigned them after the backup was
	// taken. Leader epochs that began since, according to the logs, are then skipped too, and deletion is suspended.
	// 0 restores the state exactly.
	SkipProducerIDs uint64
	// Store is the URL of the cluster's object store, from which an older backup catches up, whatever SkipProducerIDs says. If
	// it is empty, the store in the data directory or the one that the backup names is used. No server may use the store.
	Store string
	// WALStore is the URL of the cluster's WAL store. A cluster that has one is refused without it.
	WALStore string
	// LeaveOut continues without objects of the store that are damaged.
	LeaveOut bool
}

// RestoreMeta restores a metadata log from a backup. It never replaces an existing log. A crash leaves the whole log or none.
// When it returns nil after executing, the log is durable. Errors to match: [fs.ErrExist], [*datadir.IdentityError] when the data
// directory belongs to another cluster, vfs.ErrLocked when a server is using it.
func RestoreMeta(ctx context.Context, target MetaSource, b meta.Backup, o RestoreOptions) (*RestorePlan, error) {
	d, err := lockDataDir(ctx, target.DataDir, o.Execute && (target.URL == "" || o.Store != ""), target.URL == "")
	if err != nil {
		return nil, err
	}
	defer func() { _ = d.Root.Close() }()
	if got := d.Identity.ClusterID; got != "" && got != b.ClusterID {
		return nil, &datadir.IdentityError{
			File: path.Join(target.DataDir, "meta.properties"), What: "cluster id", Got: got, Expected: b.ClusterID,
		}
	}
	r, err := d.openBackupsStore(ctx, b, o)
	if err != nil {
		return nil, err
	}
	defer r.close()
	state, stale, err := r.catchUp(ctx, b.State, o.SkipProducerIDs == 0)
	if err != nil {
		return nil, err
	}
	if stale {
		o.SkipProducerIDs = max(o.SkipProducerIDs, skippedProducerIDs)
	}
	d.takeByName(state)
	if o.SkipProducerIDs > 0 && target.URL == "" && state.BrokerCount() > 1 && d.Used() { // without etcd no other node can join
		if state, err = d.asOnlyNode(state); err != nil {
			return nil, err
		}
	}
	state, raised, err := d.skipAhead(ctx, state, o.SkipProducerIDs)
	if err != nil {
		return nil, err
	}
	if o.SkipProducerIDs > 0 && !r.hasAllSettings(state) {
		state, err = suspendDeletion(state)
		if err != nil {
			return nil, err
		}
	}
	plan := &RestorePlan{
		LeaderEpochsRaised: raised, Target: target.String(), ClusterID: b.ClusterID, Topics: state.TopicCount(), Partitions: state.PartitionCount(),
		NextProducerID: state.NextProducerID(), StoreUnchecked: r == nil && streamhost.StoreInUse(state),
		DeletionSuspended: topicview.SuspendsDeletion(state),
	}
	plan.Catalog, plan.Streams, plan.Problems = r.report(state)
	plan.Problems = append(plan.Problems, d.problems...)
	plan.Missing, plan.Unknown, plan.Left = d.compare(state)
	if there, err := target.exists(ctx); err != nil || there {
		return plan, errors.Join(err, existsError(there, target))
	}
	if !o.Execute {
		return plan, nil
	}
	state, err = r.execute(ctx, state, d.Path)
	if err != nil {
		return plan, err
	}
	return plan, target.install(ctx, b.ClusterID, state)
}

func existsError(there bool, s MetaSource) error {
	if !there {
		return nil
	}
	return &fs.PathError{Op: "restore", Path: s.String(), Err: fs.ErrExist}
}

// exists reports whether there is a log.
func (s MetaSource) exists(ctx context.Context) (bool, error) {
	if s.URL == "" {
		_, err := vfs.OS().Stat(s.file())
		if errors.Is(err, fs.ErrNotExist) {
			return false, nil
		}
		return err == nil, err
	}
	b, err := s.open(ctx)
	var missing *meta.MissingError
	switch {
	case errors.As(err, &missing):
		return false, nil
	case err != nil:
		return false, err
	}
	return true, b.Close()
}

// install creates the log with an initial state.
func (s MetaSource) install(ctx context.Context, clusterID string, state *meta.State) error {
	snapshot := state.EncodeSnapshot()
	if s.URL == "" {
		return embedded.Restore(s.file(), clusterID, state.Index(), snapshot)
	}
	c, err := metastore.EtcdConfig(s.MetaStore)
	if err != nil {
		return err
	}
	c.ClusterID = clusterID
	return etcd.Restore(ctx, c, state.Index(), snapshot)
}

// lockDataDir locks a data directory and reads what is in it. A missing one is created. Without change, nothing of that
// reaches the disk. alone says that its metadata log is, or will be, in it. Faults that a start repairs are no error here
// either.
func lockDataDir(ctx context.Context, name string, change, alone bool) (*dataDir, error) {
	d, err := lock(vfs.OS(), name, change)
	if err != nil {
		return nil, err
	}
	found, spoilt, err := d.LoadIdentity(alone)
	if found {
		d.Node = d.Identity.NodeID
	}
	if found && d.Identity.ClusterID == "" {
		spoilt = datadir.ErrNoCluster
	}
	if spoilt != nil {
		d.problem("meta.properties cannot be used, so nothing shows which cluster and node the directory is of; the next start keeps it "+
			"aside and rebuilds it: %v", spoilt)
	}
	if err == nil {
		err = d.Scan(ctx, scanWorkers)
	}
	if err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// problem records a fault of the directory that does not keep a tool from working.
func (d *dataDir) problem(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(d.problems, text) {
		d.problems = append(d.problems, text)
	}
}

// skipProducerIDs returns the state with the next producer ids skipped.
func skipProducerIDs(s *meta.State, skip uint64) (*meta.State, error) {
	if skip == 0 {
		return s, nil
	}
	next, results := s.Apply(s.Index()+1, meta.Entry{NowMs: s.ClockMs(), Commands: []meta.Command{
		meta.RaiseProducerIDs{Next: s.NextProducerID() + skip},
	}})
	return next, results[0].Err()
}

// skipLeaderEpochs returns the state with leader epochs above all that the logs have records of, and one more, since the
// last may have none. All are raised by the same number, as in an unclean start. Clients ignore metadata with an older
// epoch than they know, and would wait for a newer one until they are restarted.
func (d *dataDir) skipLeaderEpochs(ctx context.Context, s *meta.State) (*meta.State, int32, error) {
	topics, _ := d.recoverTopics(nil, false)
	if err := d.readLogs(ctx, topics, nil); err != nil {
		return nil, 0, err
	}
	const most = 10_000 // unclean starts between two backups
	by, raise := int32(1), meta.RaiseLeaderEpochs{}
	for _, found := range topics {
		topic, known := s.TopicByID(found.id)
		for i := range found.Partitions {
			if known && int32(i) < topic.Partitions() {
				by = max(by, min(found.Partitions[i].LeaderEpoch-topic.LeaderEpoch(int32(i)), most)+1)
			}
		}
	}
	nodes := 0
	for n := range s.Nodes() {
		raise.Node, raise.NodeEpoch = n.ID, n.Epoch
		nodes++
	}
	if nodes == 0 {
		return s, 0, nil // nothing has had a leader yet
	}
	for topic := range s.Topics() {
		raise.Topics = append(raise.Topics, meta.TopicPartitions{ID: topic.ID})
	}
	for range by {
		next, results := s.Apply(s.Index()+1, meta.Entry{Node: raise.Node, NowMs: s.ClockMs(), Commands: []meta.Command{raise}})
		if err := results[0].Err(); err != nil {
			return nil, 0, err
		}
		s = next
	}
	return s, by, nil
}

// takeByName assigns directories with a damaged partition.metadata to the topics that the next start would assign them to
// under that state.
func (d *dataDir) takeByName(s *meta.State) {
	for i := range d.Found.Partitions {
		dir := &d.Found.Partitions[i]
		if id, heals := d.Heals(s, *dir); heals {
			d.problem("%s: the next start makes its %s again: %v", dir.Name, logdir.MetadataFile, dir.Err)
			dir.Topic, dir.Err = id, nil
		}
	}
}

// compare returns the partitions of a state that have no directory here, the directories that the state does not know,
// and those whose topic a start could not determine.
func (d *dataDir) compare(s *meta.State) (missing, unknown []string, left []LeftDirectory) {
	found := map[logdir.Partition]bool{}
	for _, dir := range d.Found.Partitions {
		p := dir.Name.Partition
		topic, known := s.TopicByID(dir.Topic)
		switch {
		case dir.Err != nil:
			left = append(left, LeftDirectory{dir.Name.String(), dir.Err.Error()})
		case !known || topic.Name != p.Topic || p.Index >= topic.Partitions():
			unknown = append(unknown, dir.Name.String())
			continue
		}
		found[p] = true
	}
	for topic := range s.Topics() {
		if !isOnDisk(topic) {
			continue // its records are in the object store
		}
		for i := range topic.Partitions() {
			if !found[logdir.Partition{Topic: topic.Name, Index: i}] {
				missing = append(missing, fmt.Sprintf("%s-%d", topic.Name, i))
			}
		}
	}
	return missing, unknown, left
}

// untouched is the disk, with changes kept in memory. Only locks are real, so that tools stay off a directory that a
// server is using.
type untouched struct{ *overlay.FS }

// Lock locks an existing file. A file that cannot be written, as in a read-only copy, is not in use by a server.
func (f untouched) Lock(name string) (io.Closer, error) {
	if _, err := vfs.OS().Stat(name); errors.Is(err, fs.ErrNotExist) {
		return f.FS.Lock(name)
	}
	lock, err := vfs.OS().Lock(name)
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EROFS) {
		return f.FS.Lock(name)
	}
	return lock, err
}
