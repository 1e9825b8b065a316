package rebuild

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// The swap of a statement's rebuild depends on the statement's load. So whoever drops that load settles the outcome: the swap has come
// first, or never will. docs/developing/protocol.md has the invariants.

// settleTime is how long a statement goes on after a cancel, to learn and save its outcome.
const settleTime = 15 * time.Second

// settleBackoff paces the steps that decide and save an outcome.
var settleBackoff = backoff.Policy{Min: 50 * time.Millisecond, Max: time.Second}

// ErrUnknownOutcome is matched by the error of a statement that may have replaced its table.
var ErrUnknownOutcome = errors.New("the outcome is unknown")

type unknownError struct{ error }

func (e unknownError) Unwrap() []error { return []error{e.error, ErrUnknownOutcome} }

// Statement is a rebuild that a SQL statement waits for.
type Statement struct {
	Table *tablecatalog.Table
	// Load names a stored [tablecatalog.Load] of this process that is not committed. It may be gone after the statement.
	Load  string
	Shape protocol.Reshape
	// KeepOld is how long the old table stays, unless another statement follows. Zero is the default.
	KeepOld time.Duration
	// Changes is set for an UPDATE, DELETE or MERGE.
	Changes *RowChanges
}

// RunStatement returns nil once the table is replaced and a recovery would keep that, also if ctx has ended meanwhile. After an error
// the table is as it was, and stays so, unless that matches [ErrUnknownOutcome]. The error is a [meta.ConfigConflict] if the table is
// being rebuilt or was replaced, and a [*StopError] if the rebuild has stopped. It needs the rights of [Service.Start].
func (s *Service) RunStatement(ctx context.Context, st Statement) error {
	old, r, err := s.prepareStatement(ctx, st)
	if err != nil {
		return err
	}
	waiting, stop := s.o.Tables.Nodes.UntilStopped(ctx)
	defer stop()
	cause := s.startStatement(waiting, old, r)
	if cause == nil {
		cause = s.awaitEnd(waiting, r)
	}
	ending, cancel := outlast(waiting)
	defer cancel()
	if cause != nil && s.settle(ending, r) != nil {
		return unknownError{cause}
	}
	err = s.outcome(ending, r)
	if errors.Is(err, ErrUnknownOutcome) {
		return err
	}
	if err != nil {
		return cmp.Or(context.Cause(waiting), cause, err) // a start that was cut off would say that its outcome is unknown
	}
	s.noteGarbage(r)
	s.o.Catalog.AnnounceChanges()
	if err := s.saveOutcome(ending); err != nil {
		return unknownError{fmt.Errorf("the table is changed, but a recovery from the object store would undo that: %w", err)}
	}
	return nil
}

// outlast returns a context that ends some time after ctx.
func outlast(ctx context.Context) (context.Context, context.CancelFunc) {
	later, cancel := context.WithCancel(context.WithoutCancel(ctx))
	forget := context.AfterFunc(ctx, func() {
		_ = backoff.Sleep(later, settleTime) // which cancel ends
		cancel()
	})
	return later, func() {
		forget()
		cancel()
	}
}

func (s *Service) prepareStatement(ctx context.Context, st Statement) (*tablecatalog.Table, *record, error) {
	old, r, err := s.prepare(ctx, protocol.RebuildTable{Name: st.Table.Name, Reshape: st.Shape, KeepOldMs: st.KeepOld.Milliseconds()}, nil)
	if err != nil {
		return nil, nil, err
	}
	if old.ID != st.Table.ID || old.Lifecycle.Phase.IsRebuilding() {
		return nil, nil, meta.ConfigConflict
	}
	view := s.o.Meta.View()
	if stopped, err := loadRecord(view, old.ID); err == nil {
		r.Version = stopped.Version
	}
	r.Statement = st.Load
	if view.Level() >= meta.LevelRelease0120 {
		r.Node = new(s.o.NodeID)
	}
	if st.Changes != nil {
		r.Changes = new(*st.Changes)
		r.Changes.Load = st.Load
		r.HasWhere = true
	}
	return old, r, nil
}

// startStatement depends on the load too, so a start that gets no answer cannot arrive after the statement has failed.
func (s *Service) startStatement(ctx context.Context, old *tablecatalog.Table, r *record) error {
	l, found := tablecatalog.FindLoad(s.o.Meta.View(), r.Statement)
	if !found {
		return errCutOff
	}
	l.Swaps = old.ID
	var change tablecatalog.Change
	change.PutLoad(l)
	_, err := s.commitStart(ctx, old, r, &change)
	return err
}

// current returns the stored record of a rebuild, or nil if it has none or another rebuild has replaced that.
func (s *Service) current(r *record) *record {
	now, err := loadRecord(s.o.Meta.View(), r.Table)
	if err != nil || now.Source != r.Source {
		return nil
	}
	return now
}

// awaitEnd returns nil once a rebuild that has started no longer runs.
func (s *Service) awaitEnd(ctx context.Context, r *record) error {
	for {
		changed := s.o.Meta.Changes()
		if now := s.current(r); now == nil || !now.isRunning() {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// settle returns nil once a statement's swap can no longer apply, and this node knows whether it has.
func (s *Service) settle(ctx context.Context, r *record) error {
	err := repeat(ctx, func(ctx context.Context) error {
		if l, found := tablecatalog.FindLoad(s.o.Meta.View(), r.Statement); found {
			return s.o.Catalog.DropLoad(ctx, l)
		}
		return nil
	})
	if err != nil {
		return err
	}
	stop := func(ctx context.Context) error {
		if now := s.current(r); now != nil && now.isRunning() {
			return s.stop(ctx, now, &StopError{Reason: Cancelled})
		}
		return nil
	}
	if r.Node == nil && r.Changes == nil { // a node of release 0.11.0 would swap without the load
		return repeat(ctx, stop)
	}
	_ = stop(ctx) // otherwise its worker does, before it would swap
	return nil
}

// saveOutcome is needed although the proposer of the swap saves it too: the metadata shows the swap before that.
func (s *Service) saveOutcome(ctx context.Context) error {
	if s.o.Recovery == nil {
		return nil
	}
	return repeat(ctx, s.o.Recovery.SaveCatalog)
}

// repeat calls step until it succeeds, and for at most a [tableservice.CallTimeout].
func repeat(ctx context.Context, step func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, tableservice.CallTimeout)
	defer cancel()
	for try := 0; ; try++ {
		err := step(ctx)
		if err == nil || errors.Is(err, meta.ErrClosed) || backoff.Sleep(ctx, settleBackoff.Delay(try)) != nil {
			return err
		}
	}
}

// outcome returns nil if a rebuild that has ended or is settled has swapped.
func (s *Service) outcome(ctx context.Context, r *record) error {
	now := s.current(r)
	switch {
	case now == nil:
		return s.outcomeByLineage(r)
	case now.State == protocol.RebuildDone:
		return nil
	}
	stop := &StopError{Reason: cmp.Or(now.Reason, errCutOff.Reason)}
	if now.HasFindings {
		_ = s.getObject(ctx, now, findingsObject, &stop.Findings) // the reason will do without them
	}
	return stop
}

// outcomeByLineage is for a rebuild without a record. That goes with the old table, which may be dropped right after the swap.
func (s *Service) outcomeByLineage(r *record) error {
	notSwapped := &StopError{Reason: "another rebuild has begun"}
	if _, exists := s.o.Meta.View().TableByID(r.Table); exists { // the record of the swap stays for as long as the old table
		return notSwapped
	}
	present, err := s.o.Catalog.Table(r.Name)
	if err != nil {
		return err
	}
	at := slices.IndexFunc(present.Lifecycle.Predecessors, func(p protocol.Predecessor) bool { return p.ID == uint64(r.Table) })
	switch {
	case at < 0:
		return unknownError{tableservice.Errorf(tableservice.Aborted, "table %q was replaced or created again", r.Name)}
	case present.Lifecycle.Predecessors[at].Source != r.Source:
		return notSwapped
	}
	return nil
}

var errCutOff = &StopError{Reason: "its statement was cut off"}

// checkStatement returns nil if this node may swap, as of a state. A client that has lost the statement's node looks at the rows to
// decide whether to repeat the statement, which must not take effect after that.
func (s *Service) checkStatement(view *meta.State, r *record) *StopError {
	if r.Statement == "" {
		return nil
	}
	if r.Node != nil && *r.Node != s.o.NodeID {
		return errCutOff
	}
	if l, found := tablecatalog.FindLoad(view, r.Statement); !found || !l.HasLiveNode(view) { // the load outlasts its node for a while
		return errCutOff
	}
	return nil
}

// expectStatement makes a swap depend on [Service.checkStatement] in the state that it follows.
func (a *attempt) expectStatement(swap *tablecatalog.Change) {
	if a.record.Statement == "" {
		return
	}
	swap.Check = func(state *meta.State) error {
		if stop := a.service.checkStatement(state, a.record); stop != nil {
			return stop
		}
		return nil
	}
}
