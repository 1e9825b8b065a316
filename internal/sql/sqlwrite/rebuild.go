package sqlwrite

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/job/rebuild"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const rebuildPoll = 50 * time.Millisecond

// tableRebuild is a rebuild that a statement waits for.
type tableRebuild struct {
	service *Service
	table   *tablecatalog.Table
	command string
	shape   protocol.Reshape
	// keepOld is how long the old table stays. Zero is the default.
	keepOld time.Duration
	// unchanged is the sentence that ends an error if the table is as it was. If it is empty, the caller adds one.
	unchanged string
}

// authorizeRebuild asks for the rights of a rebuild. A statement needs them also if it finds nothing to change.
func (s *Service) authorizeRebuild(ctx context.Context, t *tablecatalog.Table) error {
	if err := s.authorize(ctx, t.Name, auth.Write, auth.Read, auth.Alter); err != nil {
		return err
	}
	return s.checkWritable(t)
}

// run returns the number of rows that the rebuild has left out. It cancels the rebuild if the caller goes.
func (r tableRebuild) run(ctx context.Context) (leftOut int64, _ error) {
	request := protocol.RebuildTable{Name: r.table.Name, Reshape: r.shape, KeepOldMs: r.keepOld.Milliseconds()}
	return r.runFrom(ctx, func(ctx context.Context) (*protocol.Rebuild, error) { return r.service.o.Rebuilds.Start(ctx, request) })
}

// runFrom is [tableRebuild.run] for a rebuild that start begins.
func (r tableRebuild) runFrom(ctx context.Context, start func(context.Context) (*protocol.Rebuild, error)) (leftOut int64, _ error) {
	starting, cancel := detached(ctx)
	defer cancel()
	started, err := start(starting)
	if kind := tableservice.KindOf(err); err != nil && (kind == tableservice.Unavailable || kind == tableservice.TimedOut) {
		return 0, r.unknown(err)
	}
	if err != nil {
		return 0, r.failed(err)
	}
	return r.await(ctx, started)
}

func (r tableRebuild) await(ctx context.Context, state *protocol.Rebuild) (int64, error) {
	named := flightrpc.OnRebuild{Name: r.table.Name, TableID: state.TableID}
	waiting, stop := r.service.o.Tables.Nodes.UntilStopped(ctx)
	defer stop()
	startedMs := state.StartedMs
	for state.State == protocol.RebuildRunning {
		err := backoff.Sleep(waiting, rebuildPoll)
		if err == nil {
			state, err = r.service.o.Rebuilds.Describe(waiting, named)
		}
		if err != nil {
			return 0, r.cancel(ctx, named, err)
		}
		if state.StartedMs != startedMs { // which can follow only one that did not swap
			return 0, r.failed(tableservice.Errorf(tableservice.Aborted, "the rebuild has stopped, and another has begun"))
		}
	}
	if state.State != protocol.RebuildDone {
		return 0, r.failed(whyStopped(state))
	}
	if r.table.Options.Lake {
		warning.Add(ctx, "%s has rebuilt table %q, so its lake's history has ended: engines find a new Iceberg table under that name, "+
			"without the earlier snapshots", r.command, r.table.Name)
	}
	return state.LeftOut, nil
}

func whyStopped(state *protocol.Rebuild) error {
	var example string
	if len(state.Findings) > 0 {
		example = ": " + state.Findings[0]
	}
	if strings.Contains(state.Reason, rebuild.MergeFault) {
		return invalidAs("23505", "rows have the same key%s", example)
	}
	return tableservice.Errorf(tableservice.Aborted, "the rebuild has stopped: %s%s", state.Reason, example)
}

func (r tableRebuild) cancel(ctx context.Context, named flightrpc.OnRebuild, cause error) error {
	ctx, cancel := detached(ctx)
	defer cancel()
	if _, err := r.service.o.Rebuilds.Cancel(ctx, named); err != nil {
		return r.unknown(cause)
	}
	return r.failed(cause)
}

func (r tableRebuild) failed(cause error) error {
	if r.unchanged == "" {
		return cause
	}
	return failure(cause, r.unchanged, false)
}

func (r tableRebuild) unknown(cause error) error {
	return failure(cause, fmt.Sprintf("A rebuild may still make the whole change, or has; see 'tidemark table rebuild %s --status'", r.table.Name), true)
}
