package tablet

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/tidemark-io/tidemark/internal/meta"
)

// The stream engine compacts and deletes garbage at intervals that a short-lived program never reaches. So the metadata has the time
// at which a process last did both at its start, and a process that finds it too old catches up.
const (
	// compactedPrefix and the id of a node are the key of that time, in decimal ms since 1970.
	compactedPrefix = "library/compacted/"
	// catchUpDelay lets a program's first calls go first.
	catchUpDelay = 2 * time.Second
	// catchUpGrace bounds by how much catching up delays [Store.Close].
	catchUpGrace = 10 * time.Second
)

func (s *Store) compactedKey() string { return fmt.Sprint(compactedPrefix, s.metadata.member.Node()) }

func (s *Store) isCompactionOverdue() bool {
	pair, _ := s.metadata.log.View().Get(s.compactedKey())
	ms, err := strconv.ParseInt(string(pair.Value), 10, 64)
	return err != nil || s.clock.Now().Sub(time.UnixMilli(ms)).Abs() >= s.streams.CompactInterval()
}

func (s *Store) recordCompaction(ctx context.Context) error {
	_, err := s.metadata.log.Do(ctx, meta.PutKv{Key: s.compactedKey(), Value: strconv.AppendInt(nil, s.clock.Now().UnixMilli(), 10)})
	return err
}

// catchUp does overdue work once, soon after the store has opened or when it closes. Unlike [Store.Maintain] it leaves the
// process's own WAL, and garbage that is within its grace period.
func (s *Store) catchUp() {
	defer close(s.caughtUp)
	select {
	case <-time.After(catchUpDelay):
	case <-s.catchUpNow:
	case <-s.working.Done():
		return
	}
	if !s.isCompactionOverdue() {
		return
	}
	ctx, cancel := context.WithTimeout(s.working, maintenanceTimeout)
	defer cancel()
	engine, err := s.streams.Engine(ctx)
	if err == nil {
		err = errors.Join(s.finishDestroying(ctx), engine.Clean(ctx), engine.Compact(ctx))
	}
	if err == nil {
		err = s.recordCompaction(ctx)
	}
	if err != nil && s.working.Err() == nil {
		s.failures.Warn("an overdue compaction failed; it is retried later", "error", err)
	}
}

func (s *Store) awaitCatchUp(ctx context.Context) {
	if !s.isCompactionOverdue() {
		return
	}
	close(s.catchUpNow)
	grace := catchUpGrace
	if deadline, exists := ctx.Deadline(); exists {
		grace = min(grace, time.Until(deadline)/2)
	}
	select {
	case <-s.caughtUp:
	case <-ctx.Done():
	case <-time.After(grace):
		s.failures.Warn("the store was closed before an overdue compaction had ended; call Store.Maintain if that keeps happening")
	}
}
