package tablet

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/stream"
	"github.com/tidemark-io/tidemark/internal/meta/storecatalog"
	"github.com/tidemark-io/tidemark/objstore"
)

// takeoverCheckTimeout bounds by how much asking whether the store was taken over delays an error.
const takeoverCheckTimeout = 5 * time.Second

// stopFenced stops a store whose metadata or WAL another process has taken.
func (s *Store) stopFenced(cause error) {
	usesEtcd, isStale := s.metadata.generation == 0, storecatalog.IsStale(cause)
	switch {
	case usesEtcd && isStale:
		s.fence(fmt.Errorf("%w: %w", ErrFenced, rewordedError{
			"the metadata in etcd is older than the store, as after a restore: stop all processes, and run 'tidemark recover --execute'", cause,
		}))
	case usesEtcd:
		s.fence(fmt.Errorf("%w: %w", ErrFenced, rewordedError{
			"this process has lost its tablets, as after a long pause, and must open the store again", cause,
		}))
	case isStale && !s.isTakenOver(s.ownership): // a successor's saves also make this process's metadata look stale
		s.fence(kindError{ErrCorrupt, fmt.Errorf("%w: the store has objects that it lacks", storecatalog.ErrCorrupt)})
	default:
		s.fence(fmt.Errorf("%w: %w", ErrFenced, storecatalog.ErrTakenOver))
	}
}

// isTakenOver asks the store, which has no etcd, for a later claim. It reports false if there is no answer.
func (s *Store) isTakenOver(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, takeoverCheckTimeout)
	defer cancel()
	return errors.Is(storecatalog.CheckClaim(ctx, s.objects, s.metadata.generation), storecatalog.ErrTakenOver)
}

// takeoverSymptoms are the errors that a successor causes before the former owner has learned of it: it deletes and replaces objects, and
// makes the former owner's requests out of date.
var takeoverSymptoms = []error{ErrFailed, ErrCorrupt, ErrOutOfOrderSequence, objstore.ErrNotFound, objstore.ErrExists, stream.ErrNotContinuous}

// noticeTakeover stops the store if a classified error, which may be nil, comes from another process having taken it over.
func (s *Store) noticeTakeover(ctx context.Context, err error) {
	matches := func(target error) bool { return errors.Is(err, target) }
	switch {
	case err == nil || s.ownership.Err() != nil:
	case matches(ErrFenced):
		s.stopFenced(err)
	case s.metadata.generation != 0:
		if slices.ContainsFunc(takeoverSymptoms, matches) && s.isTakenOver(ctx) {
			s.stopFenced(storecatalog.ErrTakenOver)
		}
	case isOfFormerEpoch(err):
		// The epoch also changes when this process restarts its stream engine. The member finds out which it was.
		select {
		case <-s.metadata.member.Lost():
			s.stopFenced(s.metadata.member.Err())
		case <-time.After(takeoverCheckTimeout):
		case <-s.life.Done():
		case <-ctx.Done():
		}
	case s.metadata.member.Err() != nil && s.life.Err() == nil:
		s.stopFenced(s.metadata.member.Err())
	}
}

// watchOwnership stops the store when another process has taken its place.
func (s *Store) watchOwnership() {
	if s.metadata.generation != 0 {
		if err := s.metadata.watchClaim(s.life, s.objects); err != nil {
			s.stopFenced(err)
		}
		return
	}
	select {
	case <-s.life.Done():
	case <-s.metadata.member.Lost():
		s.stopFenced(s.metadata.member.Err())
	}
}
