package tablet

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	bucket "github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/storecatalog"
)

// Close waits for the appends in flight, applies the retention if that is due, and releases the tablet, so that it can be opened again,
// here or by another process.
//
// Whatever it returns, the tablet takes no more appends, and nothing that was acknowledged is lost. If ctx ends first or the store fails,
// the work goes on in the background; a repeated Close and the next [Store.Tablet] wait for it.
func (t *Tablet) Close(ctx context.Context) error { return t.end(ctx, false) }

// Destroy durably deletes an open tablet, whose name is then free. Its objects are deleted as after [Tablet.Trim].
//
// Whatever it returns, the tablet takes no more appends. If ctx ends first or the store fails, the work goes on in the background; a
// repeated Destroy and the next [Store.Tablet] wait for it. Until one of them has succeeded, a later process may still find the whole
// tablet. After [ErrFailed], open the tablet again to destroy it.
func (t *Tablet) Destroy(ctx context.Context) error { return t.end(ctx, true) }

// release is the closing or destruction of a tablet. The store runs it, because a caller that gives up may keep no handle.
type release struct {
	name     string
	destroys bool
	work     func(context.Context) error // may be repeated
	last     *attempt                    // guarded by Store.mu
}

type attempt struct {
	done chan struct{}
	err  error // set under Store.mu, before done is closed
}

// mustRepeat reports whether an attempt has failed and left work. A failed engine's streams are closed by the next engine.
func (a *attempt) mustRepeat() bool { return a.err != nil && !errors.Is(a.err, ErrFailed) }

func (t *Tablet) end(ctx context.Context, destroys bool) error {
	r, err := t.beginRelease(destroys)
	if err == nil {
		err = t.store.await(ctx, r)
	}
	return t.store.explain(ctx, err)
}

// beginRelease starts the tablet's release, unless it has one.
func (t *Tablet) beginRelease(destroys bool) (*release, error) {
	t.log.RefuseAppends()
	s := t.store
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case t.release != nil && destroys && !t.release.destroys:
		return nil, bucket.ErrClosed
	case t.release != nil:
		return t.release, nil
	case s.tablets[t.table.Name] != t: // it has failed, and was opened again
		return nil, t.log.Err()
	}
	t.release = &release{name: t.table.Name, destroys: destroys, work: t.close}
	if destroys {
		t.release.work = t.destroy
	}
	delete(s.tablets, t.table.Name)
	s.attemptLocked(t.release)
	return t.release, nil
}

// attemptLocked returns the running or final attempt of a release, and starts one if need be.
func (s *Store) attemptLocked(r *release) *attempt {
	if r.last != nil && !r.last.mustRepeat() {
		return r.last
	}
	a := &attempt{done: make(chan struct{}), err: s.working.Err()}
	r.last = a
	s.releases[r.name] = r
	if a.err != nil {
		close(a.done)
		return a
	}
	s.workers.Go(func() {
		defer close(a.done)
		err := classify(r.work(s.working))
		s.warn("closing or destroying tablet "+r.name, err)
		s.mu.Lock()
		defer s.mu.Unlock()
		a.err = err
		if !a.mustRepeat() {
			delete(s.releases, r.name)
		}
	})
	return a
}

// await returns the outcome of a release. It repeats one that has failed before.
func (s *Store) await(ctx context.Context, r *release) error {
	s.mu.Lock()
	a := s.attemptLocked(r)
	s.mu.Unlock()
	if err := awaitDone(ctx, a.done); err != nil {
		return err
	}
	return a.err
}

// awaitDone waits until a channel is closed. If it is already, an ended context is no error.
func awaitDone(ctx context.Context, done <-chan struct{}) error {
	select {
	case <-done:
	case <-ctx.Done():
	}
	select {
	case <-done:
		return nil
	default:
		return ctx.Err()
	}
}

// resumeReleases repeats the releases that have failed, and returns the attempts of all unfinished ones.
func (s *Store) resumeReleases() (attempts []*attempt) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range slices.Collect(maps.Values(s.releases)) {
		attempts = append(attempts, s.attemptLocked(r))
	}
	return attempts
}

// awaitReleases waits for one attempt of each unfinished release, and returns the first error.
func (s *Store) awaitReleases(ctx context.Context) (first error) {
	for _, a := range s.resumeReleases() {
		if err := awaitDone(ctx, a.done); err != nil {
			return err
		}
		first = cmp.Or(first, a.err)
	}
	return first
}

func (t *Tablet) close(ctx context.Context) error {
	t.log.Expedite()
	if t.log.Err() == nil && t.isRetentionDue() { // the tablet may never be open for long enough
		retaining, cancel := context.WithTimeout(storecatalog.SaveTrimsLater(ctx), callTimeout)
		defer cancel()
		if err := t.retainNow(retaining); err != nil && ctx.Err() == nil {
			t.store.failures.Warn("the retention of tablet "+t.table.Name+" failed while it was closed", "error", err)
		}
	}
	return t.log.Close(ctx)
}

func (t *Tablet) destroy(ctx context.Context) error {
	s := t.store
	if _, exists := s.metadata.log.View().TableByID(t.table.ID); exists {
		if err := t.log.Err(); err != nil { // another process may have opened it since
			return err
		}
		if err := s.tables.Drop(ctx, t.table); err != nil {
			return err
		}
	}
	if err := s.streams.SaveCatalog(ctx); err != nil { // an earlier attempt may have dropped it only in memory
		return err
	}
	err := classify(t.log.Destroy(ctx))
	if errors.Is(err, ErrFailed) { // finishDestroying does the rest
		return nil
	}
	return err
}

// closeLeftOpen closes the stream of a tablet whose opening has failed, so that another process can open it.
func (s *Store) closeLeftOpen(ctx context.Context, table meta.TableID) error {
	engine, err := s.streams.Engine(ctx)
	if err != nil {
		return err
	}
	view := s.metadata.log.View()
	placed, exists := view.Bucket(bucketOf(table))
	stored, _ := view.Stream(placed.Stream)
	if !exists || !stored.Opened || stored.Node != engine.Node().ID {
		return nil
	}
	return bucket.CloseLeftOpen(ctx, engine, stored)
}
