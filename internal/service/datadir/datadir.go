package datadir

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/hooks"
	"github.com/tidemark-io/tidemark/internal/base/parallel"
	"github.com/tidemark-io/tidemark/internal/engine/logdir"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/vfs"
)

// Dir is the data directory of a node: what was found in it at start, and what the node changes in it.
type Dir struct {
	Root   *logdir.Dir
	FS     vfs.FS
	Path   string
	opened fs.FileInfo // the directory as it was opened
	log    *slog.Logger
	Node   int32
	now    func() time.Time
	kept   func() // called for each file that is kept aside
	aside  setAside

	regressed atomic.Bool // as in the last Position

	// FileChecks fail once a file that is open in the directory, such as the metadata log, is no longer in place.
	FileChecks hooks.List[func() error]
	Clean      bool // the last stop was clean
	Taken      bool // the marker was removed: logs may have been opened

	Identity logdir.Meta // zero in a new directory
	Found    foundDirs
	Restored map[logdir.Partition]bool // had been moved aside, so the last stop says nothing about them

	// stranded are the partitions whose directories were moved aside and could not be brought back. Only Settle writes it.
	stranded map[closedKey]error

	// What the checkpoints said at start, by partition.
	recovered, watermarks, starts, cached map[logdir.Partition]int64

	// closed is what the logs were when the last process closed them, until they are open.
	closed map[closedKey]*kafkalog.Summary

	// Checkpointing is held while a checkpoint file is assembled and written, so that forget is never undone by an older
	// snapshot.
	Checkpointing sync.Mutex
}

// foundDirs are the directories found at start.
type foundDirs struct {
	Partitions []FoundDir // current ones
	Strays     []FoundDir
	Deleted    []logdir.DirName
}

// FoundDir is a partition's directory and the topic id in it.
type FoundDir struct {
	Name  logdir.DirName
	Topic meta.TopicID
	Err   error // why the topic id is not known
}

// Options say which directory to lock.
type Options struct {
	FS     vfs.FS
	Path   string
	NodeID int32
	Log    *slog.Logger
	Now    func() time.Time
	// Quarantined is called for each damaged file that is kept aside. It may be nil.
	Quarantined func()
}

// Lock locks a data directory, creating it if it is missing. The caller closes it.
func Lock(o Options) (*Dir, error) {
	dir, err := logdir.Open(o.FS, o.Path)
	if err != nil {
		return nil, err
	}
	d := &Dir{Root: dir, FS: o.FS, Path: o.Path, log: o.Log, Node: o.NodeID, now: o.Now, kept: o.Quarantined}
	d.stranded = map[closedKey]error{}
	if d.opened, err = o.FS.Stat(o.Path); err != nil {
		return nil, errors.Join(err, dir.Close())
	}
	return d, nil
}

// Close unlocks the directory.
func (d *Dir) Close() error { return d.Root.Close() }

// LoadCheckpoints reads the checkpoint files and the log summaries of the last process.
func (d *Dir) LoadCheckpoints() error {
	if err := d.readCheckpoints(); err != nil {
		return err
	}
	if err := d.readPageCached(); err != nil {
		return err
	}
	return d.readClosedLogs()
}

// TakeMarker removes the marker of a clean stop; only a clean stop writes it again. It stays until logs are about to be
// opened, because a start that fails before that changes nothing in them.
func (d *Dir) TakeMarker() error {
	marker, err := d.Root.TakeCleanShutdown()
	if err != nil {
		return err
	}
	d.Clean, d.Taken = marker.Clean, true
	return nil
}

// LoadIdentity reads meta.properties, and reports whether there is one. alone says that the metadata log is in this
// directory: it holds the same identity, so a damaged file can be ignored. With a log elsewhere, which may belong to
// another cluster, a damaged file is an error.
func (d *Dir) LoadIdentity(alone bool) (found bool, spoilt, err error) {
	identity, err := d.Root.Meta()
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return false, nil, nil
	case isSpoilt(err) && alone:
		return false, err, nil
	case err != nil:
		return false, nil, err
	}
	d.Identity = identity
	return true, nil, nil
}

// ErrNoCluster is the fault of a meta.properties as old brokers wrote it, or as damage leaves it.
var ErrNoCluster = errors.New("it names no cluster")

// ReadIdentity reads meta.properties and checks it against the configuration.
func (d *Dir) ReadIdentity(clusterID string, embedded bool) error {
	found, spoilt, err := d.LoadIdentity(embedded)
	if spoilt != nil {
		return d.keepIdentity(spoilt)
	}
	if err != nil || !found {
		return err
	}
	identity := d.Identity
	file := path.Join(d.Path, "meta.properties")
	if identity.ClusterID == "" {
		// Written by an old broker, or damaged. It is about to be replaced.
		if err := d.keep(d.Path, path.Base(file), ErrNoCluster); err != nil {
			return err
		}
	}
	if identity.NodeID >= 0 && identity.NodeID != d.Node {
		return &IdentityError{File: file, What: "node id", Got: fmt.Sprint(identity.NodeID), Expected: fmt.Sprint(d.Node)}
	}
	if identity.ClusterID != "" && clusterID != "" && identity.ClusterID != clusterID {
		return &IdentityError{File: file, What: "cluster id", Got: identity.ClusterID, Expected: clusterID}
	}
	return nil
}

// ClusterID returns the id for a metadata log that is about to be created.
func (d *Dir) ClusterID(configured string) string {
	return cmp.Or(d.Identity.ClusterID, configured, logdir.NewUUID().String())
}

// Used reports whether a server has used the directory: then its metadata log must exist.
func (d *Dir) Used() bool { return len(d.Found.Partitions) > 0 || d.Identity.ClusterID != "" }

// SettleIdentity writes meta.properties, or makes sure that the existing one is that of the cluster.
func (d *Dir) SettleIdentity(clusterID string) error {
	file := path.Join(d.Path, "meta.properties")
	if d.Identity.ClusterID != "" && d.Identity.ClusterID != clusterID {
		return &IdentityError{File: file, What: "cluster id", Got: d.Identity.ClusterID, Expected: clusterID}
	}
	whole := d.Identity
	whole.ClusterID, whole.NodeID = clusterID, d.Node
	if whole.DirectoryID.IsZero() {
		whole.DirectoryID = logdir.NewUUID()
	}
	if whole == d.Identity {
		return nil
	}
	d.Identity = whole
	return d.Root.WriteMeta(whole)
}

// Scan lists the directories and reads the topic ids in them, several at a time.
func (d *Dir) Scan(ctx context.Context, workers int) error {
	entries, err := d.Root.Scan()
	if err != nil {
		return err
	}
	for _, e := range entries {
		switch {
		case e.Kind == logdir.UnknownDir && (e.Name == ObjectsDir || e.Name == KVDir || e.Name == StatisticsDir || e.Name == LakeIndexDir || e.Name == SortDir):
		case e.Name == EtcdDir:
		case e.Kind == logdir.UnknownDir:
			d.log.Warn("a directory that is not a partition's is left alone", "dir", e.Name, "error", e.Err)
		case e.Kind != logdir.PartitionEntry:
		case e.Dir.Role == logdir.Delete:
			d.Found.Deleted = append(d.Found.Deleted, e.Dir)
		case e.Dir.Role == logdir.Stray:
			d.Found.Strays = append(d.Found.Strays, FoundDir{Name: e.Dir})
		case e.Dir.Role == logdir.Future:
			d.log.Warn("a copy from another data directory is left alone", "dir", e.Name)
		default:
			d.Found.Partitions = append(d.Found.Partitions, FoundDir{Name: e.Dir})
		}
	}
	read := func(found []FoundDir) error {
		return parallel.Each(ctx, len(found), workers, func(i int) {
			m, err := logdir.ReadMetadata(d.FS, path.Join(d.Path, found[i].Name.String()))
			found[i].Topic, found[i].Err = meta.TopicID(m.TopicID), err
		})
	}
	if err := errors.Join(read(d.Found.Partitions), read(d.Found.Strays)); err != nil {
		return err
	}
	d.Found.Partitions = slices.DeleteFunc(d.Found.Partitions, func(found FoundDir) bool {
		isForeign := d.isForeignDir(found)
		if isForeign {
			d.log.Warn("a directory that is not a partition's is left alone", "dir", found.Name)
		}
		return isForeign
	})
	return nil
}

// readCheckpoints reads what the last process recorded about the logs.
func (d *Dir) readCheckpoints() error {
	for _, file := range []struct {
		offsets *logdir.Offsets
		into    *map[logdir.Partition]int64
	}{
		{d.Root.RecoveryPoints(), &d.recovered},
		{d.Root.HighWatermarks(), &d.watermarks},
		{d.Root.LogStarts(), &d.starts},
	} {
		entries, err := d.loadCheckpoint(file.offsets)
		if err != nil {
			return err
		}
		*file.into = entries
	}
	return nil
}

// readPageCached reads which logs have a watermark that proves nothing. If that file is lost, no watermark proves
// anything.
func (d *Dir) readPageCached() (err error) {
	_, lost := d.Root.PageCached().Load()
	if d.cached, err = d.loadCheckpoint(d.Root.PageCached()); err != nil || !isSpoilt(lost) {
		return err
	}
	for p := range d.watermarks {
		d.cached[p] = 0
	}
	return d.Root.PageCached().Update(d.cached)
}

// MetadataLost is the error for partitions without metadata.
func (d *Dir) MetadataLost(where string, cause error) *MetadataLostError {
	const named = 5
	lost := &MetadataLostError{Metadata: where, DataDir: d.Path, Total: len(d.Found.Partitions), Err: cause}
	for _, found := range d.Found.Partitions[:min(named, lost.Total)] {
		lost.Directories = append(lost.Directories, found.Name.String())
	}
	for _, found := range d.Found.Partitions {
		lost.Topics = append(lost.Topics, found.Name.Partition.Topic)
	}
	slices.Sort(lost.Topics)
	lost.Topics = slices.Compact(lost.Topics)
	return lost
}

// Explain adds what was found to the error of a missing metadata log.
func (d *Dir) Explain(file string, err error) error {
	var missing *meta.MissingError
	if errors.As(err, &missing) {
		lost := d.MetadataLost(file, err)
		lost.Empty = missing.Empty
		return lost
	}
	return err
}

// Settle reconciles directories with the metadata: it resumes deletions, moves aside the directories of topics that the
// metadata does not know, and brings back those that were moved aside and are known again. moved is called for each
// directory that is moved aside.
// A directory that cannot be moved or repaired stays where it is, and affects only its own partition.
func (d *Dir) Settle(view *meta.State, moved func(from, to string)) error {
	var kept []FoundDir
	for _, found := range d.Found.Partitions {
		stays, err := d.settle(view, &found, moved)
		if err != nil {
			d.log.Error("a directory could not be moved aside or repaired, and is not served; the next start tries again", "dir", found.Name,
				"error", err)
		}
		if stays || err != nil {
			kept = append(kept, found)
		}
	}
	d.Found.Partitions = kept
	for _, stray := range d.Found.Strays {
		if err := d.restoreStray(view, stray); err != nil {
			d.log.Error("a directory that was moved aside could not be brought back; the next start tries again", "dir", stray.Name, "error", err)
		}
	}
	if len(d.Restored) == 0 {
		return nil
	}
	return d.Root.SyncNames()
}

// settle reconciles one directory, and reports whether it stays in its place.
func (d *Dir) settle(view *meta.State, found *FoundDir, moved func(from, to string)) (stays bool, err error) {
	if err := d.healMetadata(view, found); err != nil {
		return true, err
	}
	topic, known := view.TopicByID(found.Topic)
	switch {
	case found.Err != nil && d.isHalfMade(view, *found):
	case found.Err != nil:
		d.log.Error("a directory does not say whose it is; it is left alone and not served", "dir", found.Name, "error", found.Err)
		return true, nil
	case isMoved(view, *found):
		return false, d.removeMoved(*found)
	case known && topic.Name != found.Name.Partition.Topic:
		d.log.Error("a directory has another name than its topic; it is left alone and not served", "dir", found.Name, "topic", topic.Name)
		return true, nil
	case known && found.Name.Partition.Index < topic.Partitions():
		return true, nil
	}
	// Of an unknown topic, or of a partition that the metadata does not have: what a crash leaves while partitions are added.
	return false, d.putAside(view, *found, moved)
}

// isHalfMade reports whether a directory without a topic id was left by a topic creation that failed.
func (d *Dir) isHalfMade(view *meta.State, found FoundDir) bool {
	p := found.Name.Partition
	if topic, known := view.Topic(p.Topic); known && p.Index < topic.Partitions() {
		return false
	}
	var torn *logdir.FormatError
	if !errors.Is(found.Err, fs.ErrNotExist) && !errors.As(found.Err, &torn) {
		return false
	}
	nothing, err := d.holdsNothing(path.Join(d.Path, found.Name.String()))
	return err == nil && nothing
}

// putAside renames the directory of a topic that the metadata does not know: for deletion if that had begun, or if a
// failed creation left it without records, and otherwise as a stray.
func (d *Dir) putAside(view *meta.State, found FoundDir, moved func(from, to string)) error {
	var to logdir.DirName
	var err error
	if _, deleting := view.Get(DeletingKey(found.Topic)); deleting {
		to, err = d.Root.Retire(found.Name, logdir.Delete)
	} else {
		to, err = d.putAway(found.Name)
	}
	if err != nil {
		return err
	}
	if to.Role == logdir.Delete {
		d.Found.Deleted = append(d.Found.Deleted, to)
		d.log.Info("an empty directory of a topic that does not exist is removed", "from", found.Name, "to", to)
		return nil
	}
	d.Found.Strays = append(d.Found.Strays, FoundDir{Name: to, Topic: found.Topic, Err: found.Err})
	moved(found.Name.String(), to.String())
	return nil
}

// restoreStray gives a directory that was moved aside its name back if its topic is known and its place is free: it had been moved
// aside under the wrong metadata. If that fails, the partition is not served, since a new log in its place would hide these records.
func (d *Dir) restoreStray(view *meta.State, stray FoundDir) error {
	topic, known := view.TopicByID(stray.Topic)
	if stray.Err != nil || !known || stray.Name.Partition.Index >= topic.Partitions() || isMoved(view, stray) {
		return nil
	}
	if replicas := topic.Assignment(stray.Name.Partition.Index).Replicas; len(replicas) > 0 && !slices.Contains(replicas, d.Node) {
		return nil // in its place it would be deleted as a replica that has moved
	}
	p := logdir.Partition{Topic: topic.Name, Index: stray.Name.Partition.Index}
	there, err := d.Exists(d.Root.PartitionPath(p))
	if there {
		return nil
	}
	if err == nil {
		err = d.FS.Rename(path.Join(d.Path, stray.Name.String()), d.Root.PartitionPath(p))
	}
	if err != nil {
		d.stranded[closedKey{stray.Topic, p.Index}] = fmt.Errorf("its records are in %s, which cannot be renamed: %w", stray.Name, err)
		return err
	}
	d.log.Warn("a directory that was moved aside is back in its place: the metadata knows its topic again",
		"from", stray.Name, "to", p)
	d.Found.Partitions = append(d.Found.Partitions, FoundDir{Name: logdir.DirName{Partition: p}, Topic: stray.Topic})
	if d.Restored == nil {
		d.Restored = map[logdir.Partition]bool{}
	}
	d.Restored[p] = true
	return nil
}

// Exists reports whether a file exists.
func (d *Dir) Exists(name string) (bool, error) {
	_, err := d.FS.Stat(name)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// isEmpty reports whether a directory is empty or missing.
func (d *Dir) isEmpty(name string) (bool, error) {
	list, err := vfs.Entries(d.FS, name)
	if errors.Is(err, fs.ErrNotExist) {
		return true, nil
	}
	return err == nil && len(list) == 0, err
}

// ObjectsDir is the object store of a node whose configuration names none, in the data directory.
const ObjectsDir = "tidemark-objects"

// EtcdDir holds the data of a voter of the embedded etcd, unless that has a directory elsewhere.
const EtcdDir = "tidemark-etcd"

// KVDir caches the current rows of primary-key tables.
const KVDir = "tidemark-kv"

// StatisticsDir caches the statistics by which filters skip rows of tables.
const StatisticsDir = "tidemark-stats"

// LakeIndexDir caches where the lakes of primary-key tables have each row, while the node runs.
const LakeIndexDir = "tidemark-lake"

// SortDir holds the temporary files of sorts of lakes. They have no names, so it looks empty.
const SortDir = "tidemark-sort"

// DeletingPrefix begins the keys of topics that are deleted but whose directories still exist. They let a start tell the
// remains of a deletion from an unknown directory.
const DeletingPrefix = "node/deleting/"

// DeletingKey is the key of a deleted topic whose directories still exist.
func DeletingKey(id meta.TopicID) string { return DeletingPrefix + hex.EncodeToString(id[:]) }
