package hosting

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/engine/partition/journal"
	"github.com/tidemark-io/tidemark/vfs"
)

// ErasureChecks is for how many retention checks the journal and the tier may keep their copy of a deleted record.
const ErasureChecks = 6

// journalOptions puts the shared journal of the logs into the data directory.
func (s *Set) journalOptions() partition.JournalOptions {
	return partition.JournalOptions{
		FS: s.data.FS, Dir: s.data.Path, From: s.config.JournalFrom, MaxAge: ErasureChecks * s.config.RetentionCheck,
		Failed: func(err error) {
			s.env.Log.Warn("the shared journal is no longer used: every log is synced on its own until the next start", "error", err)
		},
		SetAside: func(e partition.JournalSetAside) {
			s.env.Log.Error("records in the journal of logs that failed were moved to a file of their own, which the next start restores",
				"file", e.File, "bytes", e.Bytes, "logs", e.Logs, "error", e.Err)
		},
	}
}

// tailFromBytes is the size from which a segment is written behind the journal. Thousands of partitions that have only a few
// records then reserve neither memory nor disk blocks.
func (s *Set) tailFromBytes() int64 {
	if s.config.TailsAtOnce {
		return 0
	}
	return 16 << 10
}

// dropStaleJournal removes a journal that exists after a clean stop: it is older than the logs. It is removed before the
// marker of the clean stop is.
func (s *Set) dropStaleJournal() error {
	clean, err := s.data.Root.HasCleanShutdown()
	if err != nil || !clean {
		return err
	}
	return journal.Remove(s.data.FS, s.data.Path)
}

// settleJournal restores records that a power cut took from the logs and that the journal kept.
func (s *Set) settleJournal(ctx context.Context) (err error) {
	if s.data.Clean {
		return nil
	}
	_, replayed := s.env.Traces.Work(ctx, "replaying the journal")
	defer func() { replayed(err) }()
	find := s.data.JournaledDirs(s.meta.View())
	leftAlone := func(file, reason string) {
		s.env.Log.Error("records in the journal could not be restored to their log", "file", file, "reason", reason)
	}
	done, err := partition.ReplayJournal(journal.ReplayOptions{FS: s.data.FS, Dir: s.data.Path, LeftAlone: leftAlone, Salvage: true}, find)
	if done.Damaged != nil {
		s.env.Metrics.FilesSetAside.Inc()
		s.data.NoteQuarantined(journal.FileName)
		s.env.Log.Error("the journal is damaged: records that were acknowledged just before the stop may be lost", "file", done.Kept,
			"reason", done.Damaged)
	}
	if done.Kept != "" {
		s.env.Log.Warn("the journal is kept, because not all of it could be restored; no start reads it again", "file", done.Kept)
	}
	s.waits.waitForSpace(find, done)
	for _, l := range done.Lacking {
		if vfs.IsNoSpace(l.Err) {
			s.env.Log.Error("there is no room for records that only the journal has: their partition is offline until there is", "file",
				l.File, "error", l.Err)
			continue
		}
		s.env.Log.Error("records that only the journal has could not be restored: their partition is offline until a start can do so",
			"file", l.File, "error", l.Err)
	}
	if err == nil && done.Rounds {
		s.env.Log.Info("the journal was replayed into the logs", "files", done.Files, "written", done.Written, "bytes", done.Bytes)
	}
	return err
}
