package capture

import (
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/job/capture/pgsource"
	"github.com/tidemark-io/tidemark/internal/job/jobs"
	"github.com/tidemark-io/tidemark/internal/job/rebuild"
	"github.com/tidemark-io/tidemark/internal/job/tablejob"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/service/observe"
	"github.com/tidemark-io/tidemark/internal/service/security/sealing"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Options configure [New].
type Options struct {
	tablejob.Env
	Rebuilds *rebuild.Service
	Keys     sealing.Keys
	// SortDir holds the temporary files for tables without a key. If it is empty, memory does.
	SortDir string
}

// Service manages the captures of a cluster and runs those of one node. It is safe for concurrent use. The caller's session
// comes from the context, and tableservice.KindOf classifies errors.
type Service struct {
	rebuild.NoHandOver
	o            Options
	workers      *jobs.Runner[string, *worker]
	lifecycle    *jobs.Lifecycle[*definition, *protocol.Capture]
	descriptions descriptionCache
	latest       latestOffsets
}

// transientTime is how long a failure that may pass, such as a restart of either side, lasts before it is reported.
const transientTime = 10 * time.Second

// New returns a service that runs nothing until [Service.Jobs] are reconciled.
func New(o Options) *Service {
	s := &Service{o: o}
	s.workers = jobs.NewRunner(o.NodeID, supervisor.Options{
		Log:          o.Log,
		Backoff:      backoff.Policy{Min: 50 * time.Millisecond, Max: 3 * time.Second},
		Transient:    isTransient,
		TransientFor: transientTime,
	}, jobs.Kind[string, *worker]{Name: "capture", AssignChanged: s.assignChanged, Start: s.start, Describe: s.describeJob})
	s.lifecycle = s.newLifecycle()
	o.Rebuilds.AddFiller(rebuild.Capture, s)
	hooks := o.Tables.Hooks
	hooks.Feeders.Add(s.Feeds)
	hooks.CheckRename.Add(s.CheckRename)
	hooks.Copies.Add(s.Copies)
	return s
}

func isTransient(err error) bool { return tablejob.IsTransient(err) && !pgsource.IsLoginRefused(err) }

// Jobs returns the captures as jobs.
func (s *Service) Jobs() jobs.Source { return s.workers }

func (s *Service) assignChanged(earlier, view *meta.State) (map[string]jobs.Assignment, error) {
	assigned := map[string]jobs.Assignment{}
	for _, name := range jobrecord.ChangedNames(earlier, view, definitionPrefix) {
		stored, exists := view.Get(definitionPrefix + name)
		assigned[name] = jobs.Assignment{Version: stored.Version, Owner: s.o.Owner(view, name), Idle: !exists}
	}
	return assigned, nil
}

func (s *Service) start(view *meta.State, name string, job *supervisor.Job) (*worker, error) {
	d, err := loadDefinition(view, name)
	if err != nil {
		return nil, err
	}
	return newWorker(s, d, job), nil
}

// States describes the captures that this node runs, without I/O.
func (s *Service) States() (states []observe.CaptureState) {
	for _, w := range s.workers.Workers() {
		c, err := s.snapshot(s.o.Meta.View(), w.def)
		if err != nil {
			continue
		}
		state := observe.CaptureState{
			Name: c.Name, Failing: c.State == protocol.CaptureFailing, RetainedBytes: c.RetainedBytes, Lag: -1,
			Tables: map[string]int{protocol.TableCopying: 0, protocol.TableRepairing: 0, protocol.TableFollowing: 0, protocol.TableStopped: 0},
		}
		if c.CommittedMs != 0 {
			state.Lag = max(time.Since(time.UnixMilli(c.CommittedMs)), 0)
		}
		for _, t := range c.Captured {
			state.Tables[t.State]++
		}
		states = append(states, state)
	}
	return states
}

func invalid(format string, args ...any) error {
	return tableservice.Errorf(tableservice.Invalid, format, args...)
}
