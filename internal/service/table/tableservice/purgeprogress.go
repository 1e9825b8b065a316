package tableservice

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// The steps of a purge retry a failing object store for ever, and say nothing. So a step that takes longer than storeCheckInterval
// tests the store itself, and gives up when that has failed for storeFailureLimit.
const (
	storeCheckInterval = 5 * time.Second
	storeCheckTimeout  = 20 * time.Second
	storeFailureLimit  = time.Minute
)

// reportStore records the outcome of a test of the store for the purges of a table.
func (s *Purges) reportStore(table meta.TableID, outcome error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for p, progress := range s.progress {
		if p.table.ID != table {
			continue
		}
		progress.Problem = ""
		if outcome != nil {
			progress.Problem = outcome.Error()
		}
	}
}

// DescribePurge says what a purge of a table that was sent to this node is waiting for.
func (s *Purges) DescribePurge(ctx context.Context, body protocol.Named) (protocol.PurgeProgress, error) {
	t, err := s.access.table(ctx, flightrpc.ActionDescribePurge, body.Name)
	if err != nil {
		return protocol.PurgeProgress{}, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for p, progress := range s.progress {
		if p.table.ID == t.ID {
			return *progress, nil
		}
	}
	return protocol.PurgeProgress{}, nil
}

// waitFor begins a step.
func (p *purge) waitFor(what string) {
	p.purges.mu.Lock()
	defer p.purges.mu.Unlock()
	p.purges.progress[p] = &protocol.PurgeProgress{WaitingFor: what}
}

// expect gives the current step parts that are counted.
func (p *purge) expect(parts int) {
	p.purges.mu.Lock()
	defer p.purges.mu.Unlock()
	p.purges.progress[p].Total = parts
}

func (p *purge) countDone() {
	p.purges.mu.Lock()
	defer p.purges.mu.Unlock()
	p.purges.progress[p].Done++
}

var errStoreFails = errors.New("the object store has failed for a minute")

// unlessStoreFails runs a step of a table's purge, and ends it with the store's error if that keeps failing.
func (s *Purges) unlessStoreFails(ctx context.Context, table meta.TableID, step func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	watching.Go(func() { cancel(s.watchStore(ctx, table)) })
	err := step(ctx)
	cancel(nil)
	watching.Wait()
	if cause := context.Cause(ctx); err != nil && errors.Is(cause, errStoreFails) {
		return Errorf(Precondition, "%v", cause) // a kind that no caller retries
	}
	return err
}

// watchStore returns an errStoreFails, or nil when ctx ends.
func (s *Purges) watchStore(ctx context.Context, table meta.TableID) error {
	for worked := time.Now(); backoff.Sleep(ctx, storeCheckInterval) == nil; {
		check, cancel := context.WithTimeout(ctx, storeCheckTimeout)
		err := s.tablets.CheckStore(check)
		cancel()
		if ctx.Err() != nil {
			break
		}
		s.reportStore(table, err)
		if err == nil {
			worked = time.Now()
		} else if time.Since(worked) >= storeFailureLimit {
			return fmt.Errorf("%w: %w", errStoreFails, err)
		}
	}
	return nil
}
