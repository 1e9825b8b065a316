package streamhost

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/base/failing"
	"github.com/tidemark-io/tidemark/internal/engine/stream"
	streamcatalog "github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/storecatalog"
	"github.com/tidemark-io/tidemark/objstore"
)

const (
	// catalogInterval is how often the lease holder saves changes that nothing has waited for, such as quotas.
	catalogInterval = 5 * time.Second
	// lastSaveTime is how long a stopping node tries to save them.
	lastSaveTime = 2 * time.Second
	// urgentSaveTime is how long a change of users, ACLs or settings waits for the catalog.
	urgentSaveTime = 2 * time.Second
)

// ownStore returns the store once it is known to be the cluster's, and the metadata not to be stale.
func (s *Host) ownStore(ctx context.Context) (objstore.Store, error) {
	if store := s.owned.Load(); store != nil {
		return *store, nil
	}
	if err := s.reach(ctx); err != nil {
		return nil, err
	}
	if store := s.owned.Load(); store != nil {
		return *store, nil
	}
	return nil, errors.New("the cluster does not use its object store")
}

// saveProposed is the hook of the metadata log that holds up acknowledgements until the catalog has the change.
func (s *Host) saveProposed(ctx context.Context, before *meta.State, commands []meta.Command) error {
	switch {
	case !StoreInUse(before):
	case storecatalog.MustSave(before, commands):
		return s.catalog.Save(ctx)
	case storecatalog.ShouldSave(commands) && s.catalogProblem.get() == "":
		ctx, cancel := context.WithTimeout(ctx, urgentSaveTime)
		defer cancel()
		_ = s.catalog.Save(ctx) // keepCatalog tries again, and reports a failure
	}
	return nil
}

// SaveCatalog returns once the catalog has everything that this node had applied before the call. Unless [Host.InUse], there is no
// catalog, and it returns at once.
func (s *Host) SaveCatalog(ctx context.Context) error {
	if !s.InUse() {
		return nil
	}
	return s.catalog.Save(ctx)
}

// SavedCatalog is [storecatalog.Keeper.Saved].
func (s *Host) SavedCatalog() *meta.State { return s.catalog.Saved() }

// RenewCatalog returns once the catalog holds nothing that was removed from the metadata before the call.
func (s *Host) RenewCatalog(ctx context.Context) error {
	if err := s.catalog.Renew(ctx); err != nil {
		return err
	}
	if err := s.catalog.Renew(ctx); err != nil { // since it keeps two snapshots
		return err
	}
	return s.catalog.Sweep(ctx)
}

// keepSweeping calls [storecatalog.Keeper.Sweep] an hour after the start, and then daily, on the holder of the metadata lease.
func (s *Host) keepSweeping(life context.Context) {
	for pause := time.Hour; backoff.Sleep(life, pause) == nil; pause = 24 * time.Hour {
		if !s.log.Leads() || !s.InUse() {
			continue
		}
		if err := s.catalog.Sweep(life); err != nil && life.Err() == nil {
			s.logger.Warn("replaced objects of the catalog were not deleted", "error", err)
		}
	}
}

// InUse reports whether the cluster keeps anything in its object store.
func (s *Host) InUse() bool { return StoreInUse(s.log.View()) }

// Attach saves state that lives outside the metadata log with the catalog; see [storecatalog.Keeper.Attach]. It fails unless
// [Host.InUse].
func (s *Host) Attach(ctx context.Context, node int32, owned *meta.State, values map[string][]byte) error {
	return s.catalog.Attach(ctx, node, owned, values)
}

// keepCatalog saves the catalog as soon as the store is in use, then whenever appends are about to need it, and periodically
// on the holder of the metadata lease, which also renews it up to as often as small objects are compacted.
func (s *Host) keepCatalog(life context.Context) {
	if !s.await(life, StoreInUse) {
		return
	}
	tick := time.NewTicker(catalogInterval)
	defer tick.Stop()
	renewal := time.NewTicker(s.renewalInterval())
	defer renewal.Stop()
	var schedule storecatalog.RenewalSchedule
	for due := !s.exclusive; ; {
		if due {
			s.reportCatalog(life, failing.Upload, s.catalog.Save(life))
		}
		select {
		case <-s.catalogNeeded:
			due = true
		case <-tick.C:
			due = s.log.Leads() || s.catalogProblem.get() != ""
		case <-renewal.C:
			due = false
			if s.log.Leads() {
				isRedundant := func() bool { return s.catalog.IsRedundant(life) }
				schedule.RunIfDue(s.log.View(), isRedundant, func() error {
					err := s.catalog.Renew(life)
					s.reportCatalog(life, failing.Snapshot, err)
					return err
				})
			}
		case <-life.Done():
			return
		}
	}
}

func (s *Host) renewalInterval() time.Duration {
	return cmp.Or(s.config.CompactMinorInterval, stream.DefaultConfig().CompactMinorInterval)
}

func (s *Host) reportCatalog(life context.Context, kind failing.Kind, err error) {
	s.failures.Report(failing.Task{Kind: kind, Part: "the recovery catalog"}, s.renewalInterval(), err)
	if err == nil || life.Err() != nil {
		s.catalogProblem.set("")
		return
	}
	if s.catalogProblem.get() == "" {
		s.logger.Warn("the catalog in the object store is behind; retrying", "error", err)
	}
	s.catalogProblem.set("the catalog in the object store is behind; the server's log has the cause")
}

// saveLast saves what a stopping node has changed. Nothing acknowledged depends on it.
func (s *Host) saveLast(ctx context.Context) {
	if s.owned.Load() == nil || s.log.Err() != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, lastSaveTime)
	defer cancel()
	if s.exclusive { // the next process then reads one object
		_ = s.catalog.Renew(ctx) // Save tries again
	}
	if err := s.catalog.Save(ctx); err != nil {
		s.logger.Warn("the last changes of the metadata are not in the object store's catalog", "error", err)
	}
}

// engineCatalog is the metadata as the stream engine uses it, with the catalog kept ahead of the write-ahead log.
type engineCatalog struct {
	streamcatalog.Catalog
	host *Host
	wal  walPlace
}

// requireForAppend makes the next write to a log wait for the catalog, and starts the save. Openings do not wait themselves,
// so that thousands share a save.
func (c engineCatalog) requireForAppend() {
	c.host.catalog.RequireForAppend()
	if c.host.exclusive { // a short-lived program would pay for a save of each step
		return
	}
	select {
	case c.host.catalogNeeded <- struct{}{}:
	default:
	}
}

// RegisterNode implements [streamcatalog.Catalog]. The recovery of the node's WAL follows it.
func (c engineCatalog) RegisterNode(ctx context.Context, r streamcatalog.Registration) (int64, error) {
	if err := c.wal.checkMark(ctx); err != nil {
		return 0, err
	}
	if err := c.host.checkEpochMark(ctx, c.wal, r.ID); err != nil {
		return 0, err
	}
	defer c.requireForAppend()
	epoch, err := c.Catalog.RegisterNode(ctx, r)
	if err != nil {
		return 0, err
	}
	return epoch, c.wal.checkCurrent(c.host.log.View())
}

// OpenWAL implements [streamcatalog.Catalog].
func (c engineCatalog) OpenWAL(ctx context.Context, n streamcatalog.Node, start int64) error {
	if state, _ := c.View().Node(n.ID); state.WALEpoch == n.Epoch && start > state.WALStart {
		return c.Catalog.OpenWAL(ctx, n, start) // no append waits for a moved start, since the former one serves a recovery too
	}
	defer c.requireForAppend()
	if err := c.Catalog.OpenWAL(ctx, n, start); err != nil {
		return err
	}
	return c.wal.checkCurrent(c.host.log.View())
}

// OpenStream implements [streamcatalog.Catalog].
func (c engineCatalog) OpenStream(
	ctx context.Context, n streamcatalog.Node, id streamcatalog.StreamID, epoch int64,
) (streamcatalog.Stream, error) {
	defer c.requireForAppend()
	return c.Catalog.OpenStream(ctx, n, id, epoch)
}

// TrimStream implements [streamcatalog.Catalog]. Rows that a client trimmed stay gone after a recovery.
func (c engineCatalog) TrimStream(ctx context.Context, n streamcatalog.Node, id streamcatalog.StreamID, epoch, start int64) error {
	err := saved(ctx, c.Catalog.TrimStream(ctx, n, id, epoch, start), c.host.catalog.SaveTrim)
	if err != nil { // a repeat may find nothing to trim, and then only writes to the log
		c.requireForAppend()
	}
	return err
}

// Commit implements [streamcatalog.Catalog]. The log is trimmed after it.
func (c engineCatalog) Commit(ctx context.Context, n streamcatalog.Node, commit streamcatalog.Commit) error {
	return saved(ctx, c.Catalog.Commit(ctx, n, commit), c.host.catalog.Save)
}

// mayMeanApplied are the refusals from which the engine can conclude that an earlier try was applied, or that nothing is left to do. The
// repeat of a commit gets the last three if one of its streams has been deleted since.
var mayMeanApplied = []error{
	streamcatalog.ErrRedundant, streamcatalog.ErrObjectNotPrepared, streamcatalog.ErrObjectIDInUse, streamcatalog.ErrStreamNotExist,
}

// saved returns the outcome of a command once the catalog has it. A failed save makes the outcome unknown: the engine would
// take any other error for a rejection, and delete the objects that it has committed.
func saved(ctx context.Context, outcome error, save func(context.Context) error) error {
	matches := func(refusal error) bool { return errors.Is(outcome, refusal) }
	if outcome != nil && !slices.ContainsFunc(mayMeanApplied, matches) {
		return outcome
	}
	if err := save(ctx); err != nil {
		return fmt.Errorf("%w: %w", streamcatalog.ErrUnavailable, err)
	}
	return outcome
}

// ExpirePrepared implements [streamcatalog.Catalog].
func (c engineCatalog) ExpirePrepared(ctx context.Context) (int, error) {
	may, err := c.host.mayExpire(ctx)
	if err != nil {
		return 0, err
	}
	if !may {
		return c.CleanDestroyed(ctx) // changes nothing but the log's clock, by which garbage ages
	}
	return c.Catalog.ExpirePrepared(ctx)
}

// SaveTrim is [storecatalog.Keeper.SaveTrim], for a trim that has changed no stream yet.
func (s *Host) SaveTrim(ctx context.Context) error { return s.catalog.SaveTrim(ctx) }
