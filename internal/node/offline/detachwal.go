package offline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"

	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/job/mirror/mirrorstate"
	"github.com/tidemark-io/tidemark/internal/job/rebuild"
	"github.com/tidemark-io/tidemark/internal/job/view"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/changelogmap"
	"github.com/tidemark-io/tidemark/internal/meta/embedded"
	"github.com/tidemark-io/tidemark/internal/meta/rewindstate"
	"github.com/tidemark-io/tidemark/internal/service/table/serverstore"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
	"github.com/tidemark-io/tidemark/objstore"
)

// DetachOptions say how [DetachWAL] gives up a WAL store.
type DetachOptions struct {
	// Execute carries it out; without it nothing changes.
	Execute bool
	// Store and WALStore are URLs, as in [RecoverOptions].
	Store, WALStore string
	// IsLost goes on without the WAL store if that is not given or cannot be read.
	IsLost bool
	// LeaveOut is as in [RecoverOptions], for metadata that is lost too.
	LeaveOut bool
	// NodeID is the node id to use for a data directory which does not record one.
	NodeID int32
	// DetachLibrary does the work for a store that package tablet has written without etcd. wal may be nil.
	DetachLibrary func(ctx context.Context, data, wal objstore.Store, isLost bool) error
}

// DetachPlan is what [DetachWAL] does, or would do.
type DetachPlan struct {
	Store string `json:"store"`
	// WALStore is the one that is given up; empty if there is none.
	WALStore string `json:"wal_store,omitempty"`
	// IsLost says that it cannot be read. Ends then has every bucket.
	IsLost bool     `json:"lost"`
	Ends   []LogEnd `json:"ends,omitempty"`
	// Recovered is nil unless the metadata is lost too, and comes from the data store.
	Recovered *RecoverPlan `json:"recovered,omitempty"`
}

// LogEnd is where the log of a bucket ends without the lost WAL store.
type LogEnd struct {
	Table     string `json:"table"`
	Partition string `json:"partition,omitempty"`
	Bucket    int32  `json:"bucket"`
	End       int64  `json:"end_offset"`
	// WasOpen says that a node had the bucket open, so that acknowledged rows may have followed.
	WasOpen bool `json:"was_open"`
}

// DetachWAL puts the WALs of a stopped cluster back into its data store; see [streamhost.DetachWAL]. With IsLost it first recovers
// metadata that is missing or stale, as [RecoverMeta] does. After an error or a crash it can be called again.
func DetachWAL(ctx context.Context, source MetaSource, o DetachOptions) (*DetachPlan, error) {
	o.Store = storeURL(o.Store, source.DataDir)
	if o.Store == "" {
		return nil, fmt.Errorf("%s has no object store: name it with --store", source.DataDir)
	}
	plan, record, err := planDetachment(ctx, o)
	if err != nil {
		return nil, err
	}
	state, isLibrary, err := source.stateToDetach(ctx, o, plan)
	if err != nil {
		return nil, err
	}
	known, err := streamhost.WALRecordOf(state)
	if err != nil {
		return nil, err
	}
	if known.Change < record.Change {
		return nil, fmt.Errorf("the metadata is older than the object store %s, and does not know its WAL store: "+
			"use the current metadata, or run 'tidemark recover' first", plan.Store)
	}
	// Without a copy of the record, the WAL store had no rows. But a process may be attaching it, so it too is needed unless it is lost.
	isAttaching := known.IsSeparate() && !record.IsSeparate()
	if isAttaching {
		if o.WALStore == "" && !o.IsLost {
			return nil, &streamhost.WALStoreError{Record: known}
		}
		plan.WALStore = known.Store
	}
	o.IsLost = plan.IsLost || (isAttaching && o.IsLost)
	if plan.IsLost {
		plan.Ends = logEnds(state, known)
	}
	if !o.Execute || known.Change == 0 {
		return plan, nil
	}
	data, err := serverstore.WriteObjects(ctx, o.Store)
	if err != nil {
		return nil, err
	}
	defer func() { _ = data.Close() }() // every write was durable when it returned
	var wal objstore.Store
	if (record.IsSeparate() || isAttaching) && !o.IsLost {
		wal, err = serverstore.WriteObjects(ctx, o.WALStore)
		if err != nil {
			return nil, err
		}
		defer func() { _ = wal.Close() }()
	}
	if isLibrary {
		return plan, o.DetachLibrary(ctx, data, wal, o.IsLost)
	}
	return plan, source.detachWAL(ctx, o, data, wal)
}

// planDetachment finds out whether the WAL store can be read. It returns the data store's copy of the record.
func planDetachment(ctx context.Context, o DetachOptions) (_ *DetachPlan, record streamhost.WALRecord, err error) {
	data, err := serverstore.ReadObjects(ctx, o.Store)
	if err != nil {
		return nil, record, err
	}
	defer func() { _ = data.Close() }() // it was only read
	record, err = streamhost.ReadWALRecord(ctx, data)
	plan := &DetachPlan{Store: data.String(), WALStore: record.Store}
	if err != nil || !record.IsSeparate() {
		return plan, record, err
	}
	wal, err := serverstore.OpenWAL(ctx, data, o.WALStore, serverstore.ReadObjects)
	switch {
	case err == nil:
		return plan, record, wal.Close()
	case !o.IsLost:
		return nil, record, err
	case o.WALStore != "" && !errors.Is(err, streamhost.ErrWALStore): // it may only be out of reach
		return nil, record, fmt.Errorf("%w; if it is permanently lost, run the command with --wal-store ''", err)
	}
	plan.IsLost = true
	return plan, record, nil
}

// stateToDetach returns the metadata, and whether it is only the catalog of the tablet library.
func (s MetaSource) stateToDetach(ctx context.Context, o DetachOptions, plan *DetachPlan) (_ *meta.State, isLibrary bool, err error) {
	exists, err := s.exists(ctx)
	if err != nil {
		return nil, false, err
	}
	if !exists && s.URL == "" {
		found, err := InspectLibraryStore(ctx, o.Store)
		if err != nil {
			return nil, false, err
		}
		if found != nil {
			return found.State, true, nil
		}
	}
	if plan.IsLost {
		recovered, err := RecoverMeta(ctx, s.DataDir, RecoverOptions{
			Execute: o.Execute, Store: o.Store, NodeID: o.NodeID, MetaStore: s.MetaStore, LeaveOut: o.LeaveOut, isWALLost: true,
		})
		if err == nil {
			plan.Recovered = recovered
			return recovered.recovered, false, nil
		}
		if !errors.Is(err, fs.ErrExist) {
			return nil, false, err
		}
	}
	found, err := InspectMeta(ctx, s)
	if err != nil {
		return nil, false, err
	}
	if len(found.Findings) > 0 {
		return nil, false, fmt.Errorf("the metadata is damaged: %w", found.Findings[0])
	}
	return found.State, false, nil
}

// logEnds names the table of a topic as users read it, by the topic's name and not by its id.
func logEnds(state *meta.State, lost streamhost.WALRecord) (ends []LogEnd) {
	topicNames := map[string]string{}
	for topic := range state.Topics() {
		topicNames[meta.TopicTableName(topic.ID)] = "kafka." + topic.Name
	}
	for table := range state.Tables() {
		name := cmp.Or(topicNames[table.Name], table.Name)
		for partition := range table.Partitions() {
			for number, bucket := range partition.Buckets() {
				log, _ := state.Stream(bucket.Stream)
				// An interrupted command may have closed it.
				loss := streamhost.LossOf(state, meta.BucketID{Table: table.ID, Partition: partition.ID, Bucket: number})
				wasOpen := log.Opened || (loss.Change > 0 && loss.Change == lost.Change)
				ends = append(ends, LogEnd{Table: name, Partition: partition.Key, Bucket: number, End: log.End, WasOpen: wasOpen})
			}
		}
	}
	return ends
}

// detachWAL joins the metadata log in the place of one of its nodes. wal is nil if it is lost, or none is attached.
func (s MetaSource) detachWAL(ctx context.Context, o DetachOptions, data, wal objstore.Store) (err error) {
	if err := s.awaitStopped(ctx); err != nil {
		return err
	}
	backend, err := s.openToWrite(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, backend.Close()) }()
	found, err := meta.Inspect(ctx, backend)
	if err != nil {
		return err
	}
	self := anyNode(found.State)
	log, err := meta.Open(ctx, backend, meta.Options{Node: self.Node})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	joining, cancel := context.WithTimeout(ctx, stopTime)
	defer cancel()
	member, err := meta.Join(joining, log, self)
	if err != nil {
		return err
	}
	defer member.Close()
	options := streamhost.Options{
		OpenStore: func(context.Context) (objstore.Store, error) { return data, nil }, Log: slog.New(slog.DiscardHandler),
	}
	if wal != nil {
		options.OpenWALStore = func(context.Context) (objstore.Store, error) { return wal, nil }
	}
	return streamhost.DetachWAL(ctx, log, member, streamhost.Config{Store: o.Store, WALStore: o.WALStore}, options, streamhost.Detachment{
		IsLost: o.IsLost,
		Repair: func(ctx context.Context) error {
			if err := view.RestartAfterLoss(ctx, log); err != nil || !o.IsLost {
				return err
			}
			if err := log.DoAll(ctx, rewindsAfterLoss(log.View())...); err != nil {
				return err
			}
			return rebuild.RestartAfterLoss(ctx, log)
		},
	})
}

// rewindsAfterLoss returns the commands that record a rewind of each partition whose bucket was open in the WAL store that is being
// given up. No node runs, so they need no marks.
func rewindsAfterLoss(state *meta.State) (commands []meta.Command) {
	lost, _ := streamhost.WALRecordOf(state) // the detachment has read it
	for t := range state.Topics() {
		if isOnDisk(t) || mirrorstate.CheckWritable(state, t.ID) != nil { // a mirror copies the same records again
			continue
		}
		var shown changelogmap.Map
		if table, isObjectTopic := state.ObjectTopicTable(t.ID); isObjectTopic {
			shown.Table = table
		} else if storage, _ := t.Config(topicconfig.StorageName); topicconfig.Storage(storage) == topicconfig.StorageChangelog {
			shown = changelogmap.OfTopic(state, t.Name, t.ID)
		}
		for i := int32(0); shown.Table != nil && i < t.Partitions(); i++ {
			p := shown.Partition(i)
			bucket, exists := state.Bucket(p.Bucket)
			if loss := streamhost.LossOf(state, p.Bucket); exists && loss.Change == lost.Change {
				next := rewindstate.Mark{Topic: t.ID, Partition: i, Epoch: shown.Epoch + int32(bucket.LeaderEpoch) + 1}
				commands = append(commands, next.Record(loss.AtMs, 0, p.Base+loss.End)...)
			}
		}
	}
	return commands
}

func (s MetaSource) openToWrite(ctx context.Context) (meta.Backend, error) {
	if s.URL != "" {
		return s.open(ctx)
	}
	return embedded.Open(s.file(), embedded.Options{MustExist: true})
}

// anyNode returns the options to join as a node that a state knows. They keep its build, by which the library knows its own metadata.
func anyNode(state *meta.State) meta.MemberOptions {
	self := meta.MemberOptions{Slots: 1}
	for node := range state.Nodes() {
		self.Node = node.ID
	}
	for announced := range state.NodeLevels() {
		self.Node, self.Build = announced.Node, announced.Build
	}
	return self
}
