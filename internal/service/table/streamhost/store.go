package streamhost

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/base/clock"
	"github.com/tidemark-io/tidemark/internal/base/failing"
	"github.com/tidemark-io/tidemark/internal/engine/storeretry"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/storecatalog"
	"github.com/tidemark-io/tidemark/objstore"
)

// storeTime is how long a node waits for an object store that cannot be reached or asks clients to slow down.
const storeTime = 30 * time.Second

// StoreError says that the object store cannot be used. It wraps an [*objstore.ProbeError] that names what it lacks, or
// the error of opening it.
type StoreError struct {
	Store string // without secrets; empty if it could not be opened, and Err names it
	Err   error
}

// Error names the store and what is wrong with it.
func (e *StoreError) Error() string {
	var probe *objstore.ProbeError
	switch {
	case e.Store == "" || !errors.As(e.Err, &probe):
		return fmt.Sprintf("the object store cannot be used: %v", e.Err)
	case objstore.Retriable(e.Err) || errors.Is(e.Err, context.DeadlineExceeded):
		return fmt.Sprintf("the object store %s does not answer: %s was asked for: %v", e.Store, probe.Feature, probe.Err)
	case errors.Is(e.Err, objstore.ErrDenied):
		return fmt.Sprintf("the object store %s denies access: %s was asked for: %v", e.Store, probe.Feature, probe.Err)
	}
	return fmt.Sprintf("the object store %s cannot be used: it lacks %s: %v", e.Store, probe.Feature, probe.Err)
}

// Unwrap returns the cause.
func (e *StoreError) Unwrap() error { return e.Err }

// startTime is how long a start waits for an object store that does not answer, and reachAgain the pause between two later tries.
const startTime, reachAgain = 10 * time.Second, 5 * time.Second

// DefaultUploadParts is how many parts the uploads outside the stream engine may hold in memory together.
const DefaultUploadParts = 24

// Options are what a host needs from the program that runs it. So this package links no cloud SDK and no exporter of metrics.
type Options struct {
	// OpenStore opens the store that [Config] names.
	OpenStore func(context.Context) (objstore.Store, error)
	// OpenWALStore opens its WAL store. It is nil if there is none.
	OpenWALStore func(context.Context) (objstore.Store, error)
	// UploadParts replaces [DefaultUploadParts] unless it is 0.
	UploadParts int
	// Fail reports that the process must stop using the store, and does not block. Log takes warnings. Both may be nil.
	Fail func(error)
	Log  *slog.Logger
	// Failures takes the outcomes of saving the catalog in the background. It may be nil.
	Failures *failing.Tracker
	// Observe is called once, before the first engine starts, with a function that may be called at any time. It may be nil.
	Observe func(state func() State) Events
	// Clock is checked before an engine starts, so that no batch gets the time of a wrong clock. Nil is the machine's, unchecked.
	Clock *clock.Clock
	// AddsStoreClock makes the host add the store's clock to those that Clock is compared with.
	AddsStoreClock bool
	// Exclusive is [storecatalog.Options.Exclusive].
	Exclusive bool
	// Lister is [storecatalog.Options.Lister].
	Lister *storecatalog.Lister
	// Probed says that the stores are known to have every required feature.
	Probed bool
	// ProbeNow opens and probes the store at once: a server should not find out hours later that it cannot write there. One that
	// does not answer is tried again in the background, since topics on disk do not need it.
	ProbeNow bool
	// MonitorAlone makes a node without a cluster probe its stores after a call has failed or was slow, for [Host.Warnings].
	MonitorAlone bool
}

// Open makes what starts a stream engine when the first stream is asked for or it is needed otherwise.
func Open(ctx context.Context, log *meta.Log, member *meta.Member, c Config, o Options) (*Host, error) {
	s, err := newHost(log, member, c, o)
	if err != nil {
		return nil, err
	}
	if o.AddsStoreClock {
		sources := StoreClocks(c.Store, s.openedStore)
		s.clock.CompareWith(func() []clock.Source { return sources })
	}
	if o.OpenWALStore == nil { // the refusal of a store that needs one costs no request
		if err := s.reachWAL(ctx); err != nil {
			return nil, err
		}
	}
	if o.ProbeNow {
		if err := s.reachStore(ctx); err != nil {
			return nil, errors.Join(err, s.Close(ctx))
		}
	}
	log.AfterPropose(s.saveProposed)
	s.watch()
	return s, nil
}

// newHost returns a host that runs nothing in the background.
func newHost(log *meta.Log, member *meta.Member, c Config, o Options) (*Host, error) {
	settings, err := c.EngineConfig()
	if err != nil {
		return nil, err
	}
	return newStreams(log, member, streamOptions{
		url: PublicURL(c.Store), fail: o.Fail, logger: o.Log, failures: o.Failures, exclusive: o.Exclusive, probed: o.Probed,
		open: o.OpenStore, check: c.CheckStore, look: c.FailoverCheck, config: settings, storeCalls: c.Streams.StoreInflight,
		sessionTimeout: c.SessionTimeout, monitorAlone: o.MonitorAlone,
		uploadParts: o.UploadParts, observe: o.Observe, clock: o.Clock, lister: o.Lister,
		openWAL: o.OpenWALStore, walURL: PublicURL(c.WALStore),
	}), nil
}

// Warnings says why the object store cannot be used, for the readiness report.
func (s *Host) Warnings() (warnings []string) {
	if problem := s.storeProblem.get(); problem != "" {
		warnings = append(warnings, problem+"; streams wait for it")
	} else if problem := s.accessProblem.get(); problem != "" {
		warnings = append(warnings, problem)
	} else if problem := s.speedProblem.get(); problem != "" {
		warnings = append(warnings, problem)
	} else if problem := s.catalogProblem.get(); problem != "" {
		warnings = append(warnings, problem)
	}
	if shared := s.shared.Load(); shared != nil {
		warnings = append(warnings, shared.warning)
	}
	return append(warnings, s.progress.Warnings()...)
}

// reachStore makes sure that the store can be used, for the start. A store that does not answer is tried on in the background.
func (s *Host) reachStore(ctx context.Context) error {
	soon, cancel := context.WithTimeout(ctx, startTime)
	defer cancel()
	err := s.reachBoth(soon)
	if _, foreign := errors.AsType[*ForeignStoreError](err); foreign { // a new cluster was refused by CheckUnowned
		s.storeProblem.set(err.Error())
		s.logger.Warn("only topics on disk are served", "error", err)
		return nil
	}
	if err == nil || ctx.Err() != nil || !isSilent(err) {
		return err
	}
	s.storeProblem.set(err.Error())
	s.logger.Warn("topics on disk are served without the object store, which is tried on; streams wait for it", "error", err)
	s.loops.begin("the store", s.keepReaching)
	return nil
}

// reachBoth reaches the data store and the WAL store.
func (s *Host) reachBoth(ctx context.Context) error {
	if err := s.reach(ctx); err != nil {
		return err
	}
	return s.reachWAL(ctx)
}

// keepReaching tries to reach the store until that succeeds or life ends. What it lacks, if it answers, is told as what is wrong
// with it.
func (s *Host) keepReaching(life context.Context) {
	for {
		err := s.reachBoth(life)
		switch {
		case life.Err() != nil:
			return
		case err == nil:
			s.storeProblem.set("")
			s.logger.Info("the object store answers")
			return
		case s.storeProblem.get() != err.Error():
			s.storeProblem.set(err.Error())
			s.logger.Error("the object store cannot be used; it is tried on", "error", err)
		}
		if backoff.Sleep(life, reachAgain) != nil {
			return
		}
	}
}

// Probe returns a [*StoreError] unless a store has every required feature. It waits up to 30 s for one that does not answer.
func Probe(ctx context.Context, store objstore.Store) error {
	if err := probeStore(ctx, store, objstore.Probe, storeTime); err != nil {
		return &StoreError{Store: store.String(), Err: err}
	}
	return nil
}

// ProbeWAL is [Probe] for a store that holds only WALs.
func ProbeWAL(ctx context.Context, store objstore.Store) error {
	if err := probeStore(ctx, store, objstore.ProbeWAL, storeTime); err != nil {
		return &StoreError{Store: store.String(), Err: err}
	}
	return nil
}

// probeStore probes a store for every required feature, and retries for as long as patience while the failure may be
// temporary.
func probeStore(ctx context.Context, store objstore.Store, probe func(context.Context, objstore.Store) error, patience time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var failed error
	return storeretry.Policy{}.Do(ctx, func() error {
		err := probe(ctx, store)
		if err != nil && ctx.Err() != nil { // an error that was cut short says less than the one before it
			return cmp.Or(failed, err)
		}
		failed = err
		return err
	})
}
