package hosting

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/parallel"
	"github.com/tidemark-io/tidemark/internal/engine/logdir"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/meta"
)

// retireLogs closes the logs of a deleted topic and renames their directories for removal.
func (s *Set) retireLogs(h *hosted) (dirs []logdir.DirName, err error) {
	dirs = make([]logdir.DirName, len(h.logs))
	errs := make([]error, len(h.logs))
	if err := parallel.Each(s.env.Life, len(h.logs), s.config.RecoveryThreads, func(i int) {
		if h.logs[i] != nil {
			dirs[i], errs[i] = s.data.RetireLog(h.logs[i])
			return
		}
		if !h.absent(i) {
			dirs[i], errs[i] = s.data.Retire(h.name, int32(i))
		}
	}); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(dirs, func(d logdir.DirName) bool { return d == logdir.DirName{} }), errors.Join(errs...)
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
	for _, dir := range dirs {
		if s.env.Life.Err() != nil {
			return
		}
		if err := s.data.Root.RemoveRetired(dir); err != nil {
			s.env.Log.Warn("a deleted partition could not be removed; the next start tries again", "dir", dir, "error", err)
			return
		}
		s.env.Log.Info("deleted partition removed", "dir", dir)
	}
	if !allBrokersActive(s.meta.View()) {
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
