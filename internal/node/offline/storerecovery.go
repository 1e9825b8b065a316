package offline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/stream"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/lakestate"
	"github.com/tidemark-io/tidemark/internal/meta/storecatalog"
	"github.com/tidemark-io/tidemark/internal/service/datadir"
	"github.com/tidemark-io/tidemark/internal/service/table/serverstore"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
	"github.com/tidemark-io/tidemark/internal/service/topic/tier"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/mem"
	"github.com/tidemark-io/tidemark/vfs"
)

// RecoveredCatalog describes the catalog that was read from an object store.
type RecoveredCatalog struct {
	Store string `json:"store"`
	// SavedMs is the time of its last save, in ms since 1970.
	SavedMs int64 `json:"saved_ms"`
	// Tables and Topics are names, in order. Topics include those on disk, whose records are not in the store.
	Tables []string `json:"tables"`
	Topics []string `json:"topics"`
}

// storeRecovery brings metadata up to date from an object store. It only reads, until execute.
type storeRecovery struct {
	o       RecoverOptions // with the store's URL
	store   objstore.Store
	wal     objstore.Store       // may be the same store
	record  streamhost.WALRecord // the store's copy
	cluster string
	owners  []string
	named   bool // by the operator, so that it may be written

	catalog *RecoveredCatalog // nil unless the state comes from it
	streams *streamRecovery   // nil unless streams are rebuilt from their objects
	behind  bool              // the state lacks changes that a damaged catalog had
	// isComplete says that the state has every change that the catalog had.
	isComplete bool
	problems   []string
	succeed    []meta.Command // for a state that takes the place of an unreadable catalog
}

// storeURL returns the configured store, or the one in the data directory if there is one.
func storeURL(configured, dataDir string) string {
	own := path.Join(dataDir, datadir.ObjectsDir)
	if _, err := vfs.OS().Stat(own); configured == "" && err == nil {
		return own
	}
	return configured
}

// Store returns the configured store, or else the one in the data directory of a single node, or "".
func (s MetaSource) Store(configured string) string {
	if s.URL != "" {
		return configured
	}
	return storeURL(configured, s.DataDir)
}

// openStore opens the store of a cluster, or of its only owner if cluster is empty. It returns nil if there is no store. The
// caller closes it.
func openStore(ctx context.Context, o RecoverOptions, cluster string) (*storeRecovery, error) {
	if o.Store == "" {
		return nil, nil
	}
	store, err := serverstore.ReadObjects(ctx, o.Store)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	r := &storeRecovery{o: o, store: store, cluster: cluster, named: true}
	if err := r.chooseCluster(ctx); err != nil {
		return nil, errors.Join(err, store.Close())
	}
	r.record, err = streamhost.ReadWALRecord(ctx, store)
	if err == nil {
		r.wal, err = openWAL(ctx, store, o, serverstore.ReadObjects)
	}
	if err != nil {
		return nil, errors.Join(err, store.Close())
	}
	return r, nil
}

// openWAL is [serverstore.OpenWAL], unless the operator has accepted the loss of that store.
func openWAL(ctx context.Context, data objstore.Store, o RecoverOptions, open serverstore.Opener) (objstore.Store, error) {
	if o.isWALLost {
		return mem.New(), nil
	}
	return serverstore.OpenWAL(ctx, data, o.WALStore, open)
}

// lacksWALRecord reports whether the WALs have been moved after a state.
func (r *storeRecovery) lacksWALRecord(state *meta.State) bool {
	known, _ := streamhost.WALRecordOf(state) // a start reports a damaged one
	return known.Change < r.record.Change
}

func (r *storeRecovery) close() {
	if r != nil {
		_ = errors.Join(r.wal.Close(), r.store.Close()) // they were only read
	}
}

func (r *storeRecovery) chooseCluster(ctx context.Context) (err error) {
	r.owners, err = streamhost.Owners(ctx, r.store)
	switch {
	case err != nil || len(r.owners) == 0 || slices.Contains(r.owners, r.cluster):
		return err
	case r.cluster != "":
		return fmt.Errorf("the object store %s belongs to cluster %s, not to %s: name another store, or use an empty data directory",
			r.store, r.owners[0], r.cluster)
	case len(r.owners) > 1:
		return fmt.Errorf("the object store %s is shared by the clusters %s: choose one with --cluster-id",
			r.store, strings.Join(r.owners, " and "))
	}
	r.cluster = r.owners[0]
	return nil
}

// isStale reports whether the store shows that the cluster has gone on after a state.
func (r *storeRecovery) isStale(ctx context.Context, state *meta.State) (bool, error) {
	if r == nil {
		return false, nil
	}
	err := streamhost.CheckCurrent(ctx, r.store, r.cluster, state)
	if storecatalog.IsStale(err) {
		return true, nil
	}
	return false, err
}

// newest returns the catalog's state, or known if there is no catalog or less of it can be read. Both may be nil.
func (r *storeRecovery) newest(ctx context.Context, known *meta.State) (*meta.State, error) {
	if r == nil || r.cluster == "" {
		return known, nil
	}
	loaded, err := storecatalog.Load(ctx, r.store, r.cluster, known)
	if err != nil {
		return nil, err
	}
	if err := r.leaveOut(loaded.Damage); err != nil {
		return nil, err
	}
	r.behind = loaded.Damage != nil
	r.isComplete = loaded.State != nil && !r.behind
	if loaded.FromKnown {
		return loaded.State, nil
	}
	if loaded.State == nil {
		if loaded.Succeed != nil {
			r.succeed = []meta.Command{loaded.Succeed}
		}
		return known, nil
	}
	r.catalog = &RecoveredCatalog{Store: r.store.String(), SavedMs: loaded.Saved.UnixMilli(), Tables: []string{}, Topics: []string{}}
	for t := range loaded.State.Tables() {
		if !strings.HasPrefix(t.Name, "kafka.") {
			r.catalog.Tables = append(r.catalog.Tables, t.Name)
		}
	}
	slices.Sort(r.catalog.Tables)
	for t := range loaded.State.Topics() {
		r.catalog.Topics = append(r.catalog.Topics, t.Name)
	}
	return loaded.State, nil
}

// leaveOut returns damage as an error, or notes it if the operator has accepted the loss.
func (r *storeRecovery) leaveOut(damage error) error {
	if damage == nil {
		return nil
	}
	if !r.o.LeaveOut {
		return fmt.Errorf("%s: %w; restore the objects from the bucket's versions, or accept the loss with --leave-out-damaged", r.store, damage)
	}
	r.problems = append(r.problems, "left out: "+damage.Error())
	return nil
}

// complete adds what the store holds beside the metadata, and decides whether the state's streams can be used as they are.
// They can if every node has kept the catalog ahead of the objects, and the objects are intact.
func (r *storeRecovery) complete(ctx context.Context, state *meta.State) (*meta.State, error) {
	if r == nil || (r.catalog == nil && !slices.Contains(r.owners, r.cluster)) {
		return state, nil
	}
	state, damage, err := storecatalog.WithAttachments(ctx, r.store, r.cluster, state)
	if err != nil {
		return nil, err
	}
	if err := r.leaveOut(damage); err != nil {
		return nil, err
	}
	checkpoints, err := tier.RecoverCheckpoints(ctx, r.store, r.cluster, state)
	if err != nil {
		return nil, err
	}
	state, err = storecatalog.Apply(state, checkpoints...)
	if err != nil {
		return nil, err
	}
	newer, damage, err := r.compare(ctx, state)
	switch {
	case err != nil:
		return nil, err
	case len(r.owners) > 1: // a rebuild could not tell whose the objects are
		return state, r.leaveOut(damage)
	case !newer && damage == nil && !r.behind && state.Level() >= meta.LevelRecovery:
		return state, nil
	case !newer: // otherwise what is missing may have been compacted since
		if err := r.leaveOut(damage); err != nil {
			return nil, err
		}
	}
	if !r.named {
		return nil, errStoreNotNamed
	}
	r.streams = &streamRecovery{store: r.store, wal: r.wal, node: r.o.NodeID, now: time.Now()}
	return state, r.streams.look(ctx, &RecoverPlan{identity: r.cluster}, r.o)
}

// compare reports whether the store has objects that are newer than a state, and the first that the state needs in vain.
func (r *storeRecovery) compare(ctx context.Context, state *meta.State) (newer bool, damage, err error) {
	newer = r.lacksWALRecord(state)
	for f, err := range stream.Check(ctx, stream.CheckOptions{Catalog: state, WAL: r.wal, Data: r.store, Cluster: r.cluster}) {
		switch {
		case err != nil:
			return false, nil, err
		case f.Kind == stream.FoundFutureObject, f.Kind == stream.FoundFutureEpoch, f.Kind == stream.FoundForeignLog:
			newer = true
		case f.Severity == stream.Damage:
			damage = cmp.Or(damage, errors.New(f.String()))
		}
	}
	return newer, damage, nil
}

// report returns what a plan says about the store.
func (r *storeRecovery) report(state *meta.State) (catalog *RecoveredCatalog, streams *RecoveredStreams, problems []string) {
	if r == nil {
		return nil, nil, nil
	}
	r.problems = append(r.problems, trimmedChangelogs(state)...)
	if r.streams == nil || r.streams.made == nil {
		return r.catalog, nil, r.problems
	}
	unnamed := 0
	for _, s := range r.streams.made.Streams {
		if _, known := state.Stream(s.ID); !known {
			unnamed++
		}
	}
	if unnamed > 0 {
		r.problems = append(r.problems, fmt.Sprintf("streams of no known table: %d; those created after the metadata are kept, but not served", unnamed))
	}
	return r.catalog, r.streams.tell(), r.problems
}

// execute rebuilds the streams, if that is needed. Only then is the store written.
func (r *storeRecovery) execute(ctx context.Context, state *meta.State, dataDir string) (*meta.State, error) {
	if r == nil {
		return state, nil
	}
	state, err := storecatalog.Apply(state, r.succeed...)
	if err == nil && r.streams != nil {
		state, err = r.rebuildStreams(ctx, state, dataDir)
	}
	if err != nil || !r.lacksWALRecord(state) {
		return state, err
	}
	return storecatalog.Apply(state, streamhost.ResetWALRecord(r.record))
}

func (r *storeRecovery) rebuildStreams(ctx context.Context, state *meta.State, dataDir string) (*meta.State, error) {
	state, err := r.streams.execute(ctx, r.o, r.cluster, state, scratchFile(dataDir))
	if err != nil {
		return nil, err
	}
	commands := tablethost.ForgetSnapshots(state)
	if r.o.LeaveOut || r.catalog == nil { // otherwise the logs have every row that the lakes had
		commands = append(commands, lakestate.KeepCutOff(state)...)
	}
	return storecatalog.Apply(state, commands...)
}
