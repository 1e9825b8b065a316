package offline

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/objectstate"
	"github.com/tidemark-io/tidemark/internal/meta/storecatalog"
	"github.com/tidemark-io/tidemark/internal/service/datadir"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicview"
)

// skippedProducerIDs is more than a cluster assigns between two saves of its catalog.
const skippedProducerIDs = 1_000_000

// recoverFromStore completes the plan for a state that has tables and topics already, and returns the state to install. r is nil
// for a copy without a store.
func (d *dataDir) recoverFromStore(ctx context.Context, r *storeRecovery, o RecoverOptions, plan *RecoverPlan, state *meta.State) (*meta.State, error) {
	state, err := r.complete(ctx, state)
	if state != nil {
		plan.Catalog, plan.Streams, plan.Problems = r.report(state)
	}
	if err != nil {
		return nil, err
	}
	d.takeByName(state)
	switch {
	case !state.Clustered():
		state, err = d.adoptNewer(state, plan)
	case o.MetaStore.URL == "", !d.Used() && state.BrokerCount() == 1: // without etcd no other node can join
		state, err = d.asOnlyNode(state)
	default:
		state, err = storecatalog.Apply(state, stopBrokers(state)...)
	}
	if err != nil {
		return nil, err
	}
	state, err = d.distrust(ctx, r, o, state)
	if err != nil {
		return nil, err
	}
	plan.DeletionSuspended = topicview.SuspendsDeletion(state)
	plan.NextProducerID, plan.Problems = state.NextProducerID(), append(plan.Problems, d.problems...)
	if !o.Execute {
		return state, nil
	}
	if o.MetaStore.URL != "" && !state.Clustered() {
		if err := d.makeMissingPartitions(state); err != nil {
			return nil, err
		}
	}
	return r.execute(ctx, state, d.Path)
}

// distrust allows for what may have happened after a recovered state.
func (d *dataDir) distrust(ctx context.Context, r *storeRecovery, o RecoverOptions, state *meta.State) (_ *meta.State, err error) {
	if o.FromCopy {
		state, err = passUnknownEpochs(state, time.Now())
		if err != nil {
			return nil, err
		}
	}
	state, _, err = d.skipAhead(ctx, state, skippedProducerIDs)
	if err != nil || r.hasAllSettings(state) {
		return state, err
	}
	return suspendDeletion(state)
}

// adoptNewer adds the topics and partitions of a single node that were created after the state was saved, as their directories
// show them.
func (d *dataDir) adoptNewer(state *meta.State, plan *RecoverPlan) (*meta.State, error) {
	var commands []meta.Command
	for i, t := range plan.Topics {
		known, exists := state.TopicByID(t.id)
		_, deleted := state.Get(datadir.DeletingKey(t.id))
		_, nameTaken := state.Topic(t.Name)
		_, collides := state.CollidingTopic(t.Name)
		found := int32(len(t.Partitions))
		switch {
		case exists:
			plan.Topics[i].Settings = objectstate.Settings(known)
			if found > known.Partitions() {
				commands = append(commands, meta.CreatePartitions{ID: t.id, Expected: known.Partitions(), Total: found})
			}
		case deleted || nameTaken || collides:
			d.problem("the directories of topic %s are not of a topic in the catalog; the next start moves them aside", t.Name)
		default:
			commands = append(commands, meta.AdoptTopic{ID: t.id, Name: t.Name, Configs: t.Settings, LeaderEpochs: make([]int32, found)})
		}
	}
	return storecatalog.Apply(state, commands...)
}

// stopBrokers returns the commands that record the end of every process, so that none keeps a leadership or an address.
func stopBrokers(state *meta.State) (commands []meta.Command) {
	for b := range state.Brokers() {
		commands = append(commands, meta.SetBrokerState{Node: b.ID, Epoch: b.Epoch, State: meta.BrokerStopped})
	}
	return commands
}

// onOneNode turns the state of a cluster into that of one node which is to hold every partition.
func onOneNode(state *meta.State, node int32) (*meta.State, error) {
	commands := stopBrokers(state)
	for b := range state.Brokers() {
		commands = append(commands, meta.UnregisterBroker{Node: b.ID})
	}
	for t := range state.Topics() {
		change := meta.ChangePartitions{ID: t.ID}
		for i, a := range t.Assignments() {
			alone := meta.Assignment{Version: a.Version, Leader: -1, Replicas: []int32{node}, InSync: []int32{node}, Wanted: a.Wanted}
			change.Changes = append(change.Changes, meta.PartitionChange{Partition: i, NewEpoch: true, Assignment: alone})
		}
		commands = append(commands, change)
	}
	return storecatalog.Apply(state, commands...)
}

// makeMissingPartitions creates the directories by which a single node shows, when it first starts in a cluster, that the
// partitions are its own.
func (d *dataDir) makeMissingPartitions(state *meta.State) error {
	for t := range state.Topics() {
		if !isOnDisk(t) {
			continue
		}
		for i := range t.Partitions() {
			there, err := d.Exists(d.PartitionPath(t.Name, i))
			if err == nil && !there {
				_, err = d.MakePartition(t.Name, i, t.ID)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// catchUp brings the state of a backup up to date from the store, and reports whether it was stale. With exact, one that is not
// stays as it is.
func (r *storeRecovery) catchUp(ctx context.Context, state *meta.State, exact bool) (_ *meta.State, stale bool, err error) {
	stale, err = r.isStale(ctx, state)
	if err != nil || (exact && !stale) {
		return state, false, err
	}
	if stale {
		state, err = r.newest(ctx, state)
		if err != nil {
			return nil, false, err
		}
	}
	state, err = r.complete(ctx, state)
	return state, stale, err
}

// lookTime is how long a restore waits for a store that it can do without.
const lookTime = 15 * time.Second

// openBackupsStore opens the store that a backup catches up from: the configured one, or else the one that the backup names.
// That one, or one that the backup does not use, may be out of reach, which is no error: a node checks again when it starts.
func (d *dataDir) openBackupsStore(ctx context.Context, b meta.Backup, o RestoreOptions) (*storeRecovery, error) {
	implied := storecatalog.StoreOf(b.State)
	named := o.Store != "" || implied == ""
	options := RecoverOptions{Store: storeURL(cmp.Or(o.Store, implied), d.Path), WALStore: o.WALStore, NodeID: d.Node, LeaveOut: o.LeaveOut}
	for n := range b.State.Nodes() {
		options.NodeID = n.ID
	}
	optional := !named || !streamhost.StoreInUse(b.State)
	if optional {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, lookTime)
		defer cancel()
	}
	r, err := openStore(ctx, options, b.ClusterID)
	if (err != nil && !optional) || errors.Is(err, streamhost.ErrWALStore) {
		return nil, err
	}
	if r != nil {
		r.named = named
	}
	return r, nil
}

var errStoreNotNamed = errors.New("streams must be rebuilt from their objects, which writes to the object store: stop all nodes, " +
	"and name the store with --store")
