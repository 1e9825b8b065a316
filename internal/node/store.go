package node

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"

	"github.com/tidemark-io/tidemark/internal/base/clock"
	"github.com/tidemark-io/tidemark/internal/engine/logdir"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/datadir"
)

// Store is a data directory and its metadata log without a server: for tools that add topics while no node runs on it. No
// log is opened, and the directory's lock keeps nodes away. A Store is for one goroutine.
type Store struct {
	base  *baseStage
	data  *datadir.Dir
	meta  *meta.Log
	fresh bool // the directory was new
	begun bool
}

// UnfinishedImportError says that an import into the data directory has begun and must be finished first.
type UnfinishedImportError struct{ Source string }

func (e *UnfinishedImportError) Error() string {
	return fmt.Sprintf("an import of %s into this data directory is unfinished: run the same import again, "+
		"and it continues where it stopped", e.Source)
}

// importKey exists while topics are being imported. Its value names the source.
const importKey = "node/importing"

// sharedIDsPrefix and the id of a Kafka cluster has the [ImportedIDs].Shared of the imports from there, in decimal.
const sharedIDsPrefix = "ids/shared-with/"

// OpenStore locks the data directory of c, creating it if it is missing, and opens its metadata log. It uses only
// DataDir, NodeID, ClusterID, the defaults of topics, FS, Now, Meta and Log. The caller closes the store. Errors are
// those of [Open].
func OpenStore(ctx context.Context, c Config) (*Store, error) {
	c = c.WithDefaults()
	s := &Store{base: newBaseStage(c, clock.Unchecked(c.Now))} // neither the object store nor other nodes are opened
	if err := s.open(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("node: %w", err), s.Close())
	}
	return s, nil
}

func (s *Store) open(ctx context.Context) (err error) {
	if s.data, err = s.base.lockData(ctx); err != nil {
		return err
	}
	if s.meta, _, err = s.base.openMetaLog(ctx, s.data); err != nil {
		return err
	}
	s.fresh = s.meta.View().Index() == 0 && len(s.data.Found.Partitions) == 0
	return nil
}

// Dir returns the data directory. It belongs to the store.
func (s *Store) Dir() *logdir.Dir { return s.data.Root }

// View returns the current state of the metadata log.
func (s *Store) View() *meta.State { return s.meta.View() }

// CheckSettings reports whether a topic of this name may have these settings on a server with the store's defaults.
func (s *Store) CheckSettings(name string, overrides map[string]string) error {
	_, err := s.base.catalog.Resolve(name, overrides)
	return err
}

// Importing returns the source of an import that has begun and not ended; ok is false when there is none.
func (s *Store) Importing() (source string, ok bool) {
	kv, ok := s.View().Get(importKey)
	return string(kv.Value), ok
}

// Begin prepares the directory for changes: it records whose directory it is, and removes the mark of a clean stop until
// [Store.Close].
func (s *Store) Begin() error {
	if s.begun {
		return nil
	}
	s.begun = true
	if err := s.data.SettleIdentity(s.meta.ClusterID()); err != nil {
		return err
	}
	_, err := s.Dir().TakeCleanShutdown()
	return err
}

// ImportedIDs describes the producer ids of a Kafka cluster.
type ImportedIDs struct {
	Cluster string
	// Next is above all of them. Those below Shared may also belong to other producers here.
	Next, Shared int64
}

// BeginImport durably keeps nodes from starting until [Store.EndImport], and makes sure that none of the ids is ever assigned.
func (s *Store) BeginImport(ctx context.Context, source string, ids ImportedIDs) error {
	commands := []meta.Command{meta.PutKv{Key: sharedIDsPrefix + ids.Cluster, Value: strconv.AppendInt(nil, ids.Shared, 10)}}
	commands = append(commands, s.View().InheritIDs(uint64(max(ids.Next, 1)))...)
	return s.propose(ctx, append(commands, meta.PutKv{Key: importKey, Value: []byte(source)})...)
}

// SharedProducerIDs returns the [ImportedIDs].Shared of an earlier import from a cluster, if one has stored it.
func (s *Store) SharedProducerIDs(cluster string) (shared int64, found bool) {
	pair, _ := s.View().Get(sharedIDsPrefix + cluster)
	shared, err := strconv.ParseInt(string(pair.Value), 10, 64)
	return shared, err == nil
}

// Place durably renames a partition's directory to where the server looks for it. A directory of another topic in its
// place is moved aside. Repeating it when from is gone is no error.
func (s *Store) Place(from, topic string, index int32, id logdir.UUID) error {
	d := s.data
	to := d.PartitionPath(topic, index)
	there, err := d.Exists(from)
	if err != nil {
		return err
	}
	missing, err := d.CheckPartition(topic, index, meta.TopicID(id))
	var wrong *datadir.WrongDirectoryError
	switch {
	case !there && err != nil:
		return err
	case !there && missing:
		return &datadir.WrongDirectoryError{Dir: to, Reason: "it is not there, and neither is " + from}
	case !there:
		return d.FS.SyncDir(d.Path)
	case errors.As(err, &wrong), err == nil && !missing:
		if _, err := d.SetOccupantAside(logdir.Partition{Topic: topic, Index: index}); err != nil {
			return err
		}
	case err != nil:
		return err
	}
	if err := d.FS.Rename(from, to); err != nil {
		return err
	}
	return errors.Join(d.FS.SyncDir(path.Dir(from)), d.FS.SyncDir(d.Path))
}

// Adopt adds topics whose directories are in place. Those that exist already stay as they are.
func (s *Store) Adopt(ctx context.Context, topics []meta.AdoptTopic) error {
	for chunk := range slices.Chunk(topics, adoptAtOnce) {
		commands := make([]meta.Command, len(chunk))
		for i, t := range chunk {
			commands[i] = t
		}
		if err := s.propose(ctx, commands...); err != nil {
			return err
		}
	}
	return nil
}

// adoptAtOnce is how many topics are proposed in one call.
const adoptAtOnce = 100

// EndImport lets nodes start again.
func (s *Store) EndImport(ctx context.Context) error {
	return s.propose(ctx, meta.DeleteKv{Key: importKey})
}

// propose appends commands. One that was applied before is no error.
func (s *Store) propose(ctx context.Context, commands ...meta.Command) error {
	results, err := s.meta.Propose(ctx, commands...)
	if err != nil {
		return err
	}
	for _, r := range results {
		if err := r.Err(); err != nil && r.Code != meta.Redundant {
			return err
		}
	}
	return nil
}

// Close unlocks the directory. It restores the last node's mark of a clean stop, since no log that a node had closed was
// changed; a new directory is clean.
func (s *Store) Close() error {
	var errs []error
	if s.begun {
		last, err := s.Dir().TakeCleanShutdown()
		if err == nil && (last.Clean || s.fresh) {
			s.Dir().MarkLoaded()
			err = s.Dir().WriteCleanShutdown(last.BrokerEpoch)
		}
		errs = append(errs, err)
	}
	for _, c := range slices.Backward(s.base.closers) {
		if err := c.close(context.Background()); err != nil {
			errs = append(errs, fmt.Errorf("close %s: %w", c.name, err))
		}
	}
	s.base.env.Cancel()
	return errors.Join(errs...)
}
