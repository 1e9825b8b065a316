package hosting

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/parallel"
	"github.com/tidemark-io/tidemark/internal/engine/logdir"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/datadir"
)

// retireLogs closes the logs of a deleted topic and renames their directories for removal.
func (s *Set) retireLogs(id meta.TopicID, h *hosted) (dirs []logdir.DirName, err error) {
	dirs = make([]logdir.DirName, len(h.logs))
	errs := make([]error, len(h.logs))
	if err := parallel.Each(s.env.Life, len(h.logs), s.config.RecoveryThreads, func(i int) {
		if h.logs[i] != nil {
			dirs[i], errs[i] = s.data.RetireLog(h.logs[i])
			return
		}
		if h.absent(i) {
			return
		}
		dirs[i], errs[i] = s.data.Retire(logdir.Partition{Topic: h.name, Index: int32(i)}, id, logdir.Delete)
		if datadir.IsForeign(errs[i]) || errors.Is(errs[i], fs.ErrNotExist) {
			errs[i] = nil // the topic has no directory here
		}
		if dirs[i].Role == logdir.Stray {
			s.env.Log.Warn("a deleted partition is behind a broken link, so its records could not be removed", "link", dirs[i])
		}
	}); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(dirs, func(d logdir.DirName) bool { return d.Role != logdir.Delete }), errors.Join(errs...)
}

// removeLater removes the directories of deleted topics after the delay, and then the metadata log's record of the
// deletions. After a stop in between, the next start does it.
func (s *Set) removeLater(dirs []logdir.DirName, keys []string, delay time.Duration) {
	if len(dirs) == 0 && len(keys) == 0 {
		return
	}
	remove := s.maintainer.NewTask(func(time.Time) time.Time {
		s.env.Go(func() { s.removeDirs(dirs, keys) })
		return time.Time{}
	})
	remove.Due(s.env.Now().Add(delay))
}

func (s *Set) removeDirs(dirs []logdir.DirName, keys []string) {
	isDone := true
	for _, dir := range dirs {
		if s.env.Life.Err() != nil {
			return
		}
		if err := s.data.Root.RemoveRetired(dir); err != nil {
			s.env.Log.Warn("a deleted partition could not be removed; the next start tries again", "dir", dir, "error", err)
			isDone = false
			continue
		}
		s.env.Log.Info("deleted partition removed", "dir", dir)
	}
	if !isDone || len(keys) == 0 || !allBrokersActive(s.meta.View()) {
		return
	}
	forget := make([]meta.Command, len(keys))
	for i, key := range keys {
		forget[i] = meta.DeleteKv{Key: key}
	}
	if _, err := s.meta.Propose(s.env.Life, forget...); err != nil && s.env.Life.Err() == nil {
		s.env.Log.Warn("a deletion that is done is still remembered", "error", err)
	}
}

// discard closes a log that no client knows and removes its directory.
func (s *Set) discard(l *partition.Log) error {
	dir, err := s.data.RetireLog(l)
	if err != nil {
		return fmt.Errorf("discard %s: %w", l, err)
	}
	return s.data.Root.RemoveRetired(dir)
}
