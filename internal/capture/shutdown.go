package capture

import (
	"context"
	"time"

	"github.com/tidemark-io/tidemark/internal/capture/pgsource"
)

// At a clean shutdown, PostgreSQL ends the other connections, and then waits until the stream has confirmed all its WAL. pg_upgrade
// refuses a slot that has not. So the session stores the rest and confirms it, although that passes the anchor. The next session then
// knows the history by the slot's position, which the progress has as Released.

// shutdownGrace is the longest that a shutdown waits for that. A session that is further behind just leaves.
const shutdownGrace = 5 * time.Second

// confirmed returns the position up to which the source may forget its WAL.
func (p *progress) confirmed() pgsource.LSN { return max(p.Anchor.Commit.LSN, p.Released) }

// hasReleased reports whether a slot is past the anchor only because of a shutdown.
func (p *progress) hasReleased(slot pgsource.Slot) bool {
	return slot.Confirmed > p.Anchor.Commit.LSN && slot.Confirmed <= p.Released
}

// mayRelease reports whether a session has failed because its source shuts down, and can still take the rest of the stream.
func (s *session) mayRelease(ctx context.Context) bool {
	canFollow := ctx.Err() == nil && s.isLive && !s.isMidStep && len(s.ahead) == 0
	return canFollow && !s.servers.UsesStandby() && s.control.IsClosed() && pgsource.IsShuttingDown(ctx, s.servers.Stream)
}

// releaseSlot returns once PostgreSQL has ended the stream. It fails at a change that needs the catalog.
func (s *session) releaseSlot(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, shutdownGrace)
	defer cancel()
	clear(s.marked)
	s.syncMarker = ""
	for {
		if s.awaited > max(s.last.Commit.LSN, s.progress.Released) && s.sequence == s.last.Sequence {
			if err := s.release(ctx); err != nil {
				return err
			}
		}
		select {
		case batch, isOpen := <-s.stream.Batches():
			if !isOpen {
				return nil
			}
			if err := s.handleBatch(ctx, batch, true); err != nil {
				return err
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// release is a checkpoint without the catalog, which the next session checks.
func (s *session) release(ctx context.Context) error {
	s.repairRenamedLabels(func(uint32) bool { return true })
	s.progress.Anchor = s.last
	s.progress.Unseen = s.unseen
	s.progress.Released = s.awaited
	if err := s.save(ctx); err != nil {
		return err
	}
	s.stream.Confirm(s.progress.confirmed())
	return nil
}
