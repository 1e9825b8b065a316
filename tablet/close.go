package tablet

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/tidemark-io/tidemark/internal/base/lifetime"
)

// Close waits for the appends in flight, closes the open tablets, and releases the store. If compaction was overdue when the store was
// opened, Close gives it up to 10 s more, and at most half of the time that ctx has left.
//
// Whatever it returns, the store is closed. If it fails, as when ctx ends first, nothing that was acknowledged is lost: the next [Open]
// recovers it. With [Options.WAL] it uploads the acknowledged rows first, without waiting for that store. Later calls return the same result.
func (s *Store) Close(ctx context.Context) error {
	s.mu.Lock()
	s.stop(fmt.Errorf("the store is %w", ErrClosed))
	s.mu.Unlock()
	if s.isClosing.CompareAndSwap(false, true) {
		err := classify(s.close(ctx))
		s.noticeTakeover(ctx, err)
		s.closeErr = errors.Join(err, classify(s.objects.Close()))
		close(s.closed)
	}
	if err := awaitDone(ctx, s.closed); err != nil {
		return cmp.Or(context.Cause(s.ownership), err)
	}
	return cmp.Or(context.Cause(s.ownership), s.closeErr)
}

// abandon ends a store that is fenced, as a crash would.
func (s *Store) abandon() {
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	_ = s.Close(ended) // it says that the store is fenced
}

func (s *Store) close(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.ownership, cancel)()
	s.streams.UploadSoon() // the tablets may wait in vain for a WAL store
	s.calls.Wait()

	err := s.closeTablets(ctx)
	if err == nil {
		s.awaitCatchUp(ctx)
	}
	s.mu.Lock()
	s.stopWorking()
	s.mu.Unlock()
	s.workers.Wait()
	return errors.Join(err, s.streams.Close(ctx), s.metadata.close())
}

func (s *Store) closeTablets(ctx context.Context) (first error) {
	tablets := s.openTablets()
	for _, t := range tablets {
		_, _ = t.beginRelease(false) // it fails only for a tablet that was replaced
	}
	for _, t := range tablets {
		first = cmp.Or(first, s.await(ctx, t.release))
	}
	return cmp.Or(first, s.awaitReleases(ctx))
}

// enter begins a call that [Store.Close] cancels and waits for. The caller calls leave.
func (s *Store) enter(ctx context.Context) (_ context.Context, leave func(), _ error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.life.Err() != nil {
		return nil, nil, context.Cause(s.life)
	}
	s.calls.Add(1)
	ctx, cancel := lifetime.Until(ctx, s.life.Done())
	return ctx, func() {
		cancel()
		s.calls.Done()
	}, nil
}
