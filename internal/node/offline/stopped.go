package offline

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"

	"github.com/tidemark-io/tidemark/internal/engine/logdir"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/engine/partition/journal"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/datadir"
	"github.com/tidemark-io/tidemark/vfs"
)

// StoppedDir is the data directory of a stopped server, or of a stopped Kafka broker, that a tool has locked in order to
// read or change its logs. The caller closes it.
type StoppedDir struct {
	data     *dataDir
	damage   error
	journal  error
	journals []Journal
	left     []string // journals that were kept before
	putBack  journal.Replayed
	clean    bool
	changed  bool
}

// IsDataDir reports whether a directory has the files that a server keeps beside its partitions.
func IsDataDir(name string) bool {
	for _, file := range []string{".lock", "meta.properties", "recovery-point-offset-checkpoint"} {
		if _, err := vfs.OS().Stat(path.Join(name, file)); err == nil {
			return true
		}
	}
	return false
}

// TakeStopped locks a data directory. Without change, nothing that is done to it reaches the disk. The error matches
// vfs.ErrLocked while a server is using the directory.
//
// The journal of an unclean stop is replayed first, as a start would, so that the logs are complete; leftAlone is called
// for files whose records were not restored. With change, TakeStopped fails and leaves the journal to the next start of a
// server in two cases: when its records cannot be written (for lack of room, the error matches vfs.IsNoSpace), and when it
// has records of partitions without a known directory while there are directories without a topic id, since those records
// may belong there.
func TakeStopped(ctx context.Context, name string, change bool, leftAlone func(file, reason string)) (*StoppedDir, error) {
	return TakeStoppedOn(ctx, vfs.OS(), name, change, leftAlone)
}

// TakeStoppedOn is [TakeStopped] on any file system.
func TakeStoppedOn(ctx context.Context, files vfs.FS, name string, change bool, leftAlone func(file, reason string)) (*StoppedDir, error) {
	d, err := lock(files, name, change)
	if err != nil {
		return nil, err
	}
	s, dir := &StoppedDir{data: d}, d.Root
	s.left, err = journal.Left(d.FS, name)
	if err == nil {
		s.clean, err = dir.HasCleanShutdown()
	}
	if err == nil {
		err = s.settle(ctx, scanWorkers, change, leftAlone)
	}
	if err != nil {
		return nil, errors.Join(err, dir.Close())
	}
	_, err = dir.Meta()
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	s.data.said, s.damage = logdir.ReadCheckpoints(d.FS, name)
	if err != nil {
		s.damage = errors.Join(s.damage, err)
	}
	return s, nil
}

// settle replays the journal. A read-only caller also gets its contents.
func (s *StoppedDir) settle(ctx context.Context, workers int, change bool, leftAlone func(file, reason string)) error {
	d := s.data
	there, err := journal.Exists(d.FS, d.Path)
	if err != nil || !there {
		return err
	}
	if err := d.Scan(ctx, workers); err != nil {
		return err
	}
	if s.clean && change {
		return nil
	}
	view := d.lookAtMeta(ctx)
	if !change {
		if s.journals, err = d.inspectJournals(view); err != nil || s.clean {
			return err
		}
	}
	nameless := d.nameless(view)
	options := journal.ReplayOptions{FS: d.FS, Dir: d.Path, LeftAlone: leftAlone, Salvage: true, KeepUnknown: len(nameless) > 0}
	done, err := partition.ReplayJournal(options, d.JournaledDirs(view))
	if err != nil {
		return err
	}
	s.putBack, s.journal = done, journalProblem(done, nameless)
	if change && (len(done.Lacking) > 0 || done.Unknown > 0) {
		return s.journal
	}
	return nil
}

// lookAtMeta returns the state in the directory's metadata file, as far as it can be read. Without a file it is empty.
func (d *dataDir) lookAtMeta(ctx context.Context) *meta.State {
	found, err := InspectMeta(ctx, MetaSource{DataDir: d.Path})
	if err != nil {
		return meta.Empty()
	}
	return found.State
}

// nameless returns the directories whose topic is not known.
func (d *dataDir) nameless(view *meta.State) (names []string) {
	for _, found := range slices.Concat(d.Found.Partitions, d.Found.Strays) {
		_, known := view.Topic(found.Name.Partition.Topic)
		if found.Err != nil && (!known || found.Name.Role == logdir.Stray) {
			names = append(names, found.Name.String())
		}
	}
	return names
}

// journalProblem says what was not restored from a journal, or returns nil.
func journalProblem(done journal.Replayed, nameless []string) error {
	var problems []error
	if done.Damaged != nil {
		problems = append(problems, fmt.Errorf("the journal is damaged, and records that were acknowledged just before the stop may be lost: %w", done.Damaged))
	}
	if done.Kept != "" {
		problems = append(problems, fmt.Errorf("part of the journal could not be restored: it is kept as %s, which no start reads", done.Kept))
	}
	for _, l := range done.Lacking {
		what := "records that only the journal has could not be restored: start the server once, which tries again"
		if vfs.IsNoSpace(l.Err) {
			what = "there is no room for records that only the journal has; free some, and start the server once"
		}
		problems = append(problems, fmt.Errorf("%s: %s: %w", what, l.File, l.Err))
	}
	if done.Unknown > 0 {
		problems = append(problems, fmt.Errorf("the journal has records of partitions without a known directory (%d), and partition.metadata is missing or damaged "+
			"in %q: start the server once, which puts the journal back", done.Unknown, nameless))
	}
	return errors.Join(problems...)
}

// JournalProblem says which part of the journal was not restored, and where it is now, or returns nil. That part may hold
// the only copy of acknowledged records.
func (s *StoppedDir) JournalProblem() error { return s.journal }

// MayBeKafkas reports whether a Kafka broker may have been the last writer of the logs: the directory has no metadata log
// of Tidemark's.
func (s *StoppedDir) MayBeKafkas() bool {
	_, err := s.data.FS.Stat(MetaSource{DataDir: s.data.Path}.file())
	return err != nil
}

// IsOfCluster reports whether the partitions may have replicas on other nodes.
func (s *StoppedDir) IsOfCluster() bool { return datadir.IsOfCluster(s.data.FS, s.data.Path) }

// FS returns the files as they are now.
func (s *StoppedDir) FS() vfs.FS { return s.data.FS }

// Damage says which of the checkpoint files and meta.properties cannot be read, or returns nil. The next start of a server rebuilds
// them, unless a newer version wrote them.
func (s *StoppedDir) Damage() error { return s.damage }

// Checkpointed returns what the checkpoint files say about a partition by the name of its directory: the offset below
// which it was flushed, the one below which readers may have read, and its log start. Values that they do not have are 0.
func (s *StoppedDir) Checkpointed(name string) (flushed, visible, start int64) {
	parsed, err := logdir.ParseDirName(name)
	if err != nil || parsed.Role != logdir.Current {
		return 0, 0, 0
	}
	p := parsed.Partition
	said := s.data.said
	return said.RecoveryPoints[p], said.HighWatermarks[p], said.LogStarts[p]
}

// Proven returns the offset below which a start treats every record of a partition as flushed, by the name of its
// directory: damage below it is never cut off as the torn end of a log. 0 if nothing is known.
func (s *StoppedDir) Proven(name string) int64 {
	parsed, err := logdir.ParseDirName(name)
	if err != nil || parsed.Role != logdir.Current {
		return 0
	}
	return s.data.proven(parsed.Partition)
}

// CutsFrom returns the offset from which on a start would cut a partition at the first batch that is damaged or missing, by the
// name of its directory: what stands behind such a batch was never acknowledged. It is 0 if a start would not, since the last
// stop was clean, and if that is not known: the checkpoints do not name the partition or are damaged, or a Kafka broker may have
// written it.
func (s *StoppedDir) CutsFrom(name string) int64 {
	if s.clean || s.damage != nil || s.MayBeKafkas() {
		return 0
	}
	return s.Proven(name)
}

// proven is [StoppedDir.Proven], by the checkpoints that were read.
func (d *dataDir) proven(p logdir.Partition) int64 {
	if _, cached := d.said.PageCached[p]; cached {
		return d.said.RecoveryPoints[p]
	}
	return max(d.said.RecoveryPoints[p], d.said.HighWatermarks[p])
}

// BeforeChange removes the marker of a clean stop, so that the next start checks what it finds and begins new leader epochs.
// Call it before a log is changed; only the first call does anything.
func (s *StoppedDir) BeforeChange() error {
	if s.changed {
		return nil
	}
	clean, err := s.data.Root.HasCleanShutdown()
	if err != nil {
		return err
	}
	if clean { // a journal is then older than the logs, and is removed before the marker that says so
		if err := journal.Remove(s.data.FS, s.data.Path); err != nil {
			return err
		}
		if _, err := s.data.Root.TakeCleanShutdown(); err != nil {
			return err
		}
	}
	s.changed = true
	return nil
}

// Close unlocks the directory.
func (s *StoppedDir) Close() error { return s.data.Root.Close() }
