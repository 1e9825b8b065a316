package tableservice

import (
	"context"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

const (
	// interruptedLoadWait is how long a read or a statement waits for the loads of its table that have lost their clients.
	interruptedLoadWait = 30 * time.Second
	// lostNodePoll is how often a node that has not answered is asked again. If it is back, its statement may be waiting for the read.
	lostNodePoll = time.Second
)

// AwaitLoads returns once the loads into a table that this node knows as committed have ended or stopped. It checks no rights.
func (s *Access) AwaitLoads(ctx context.Context, id meta.TableID) error {
	return s.awaitLoads(ctx, s.appendingLoads(s.meta.View(), id))
}

func (s *Access) appendingLoads(view *meta.State, id meta.TableID) []tablecatalog.Load {
	return slices.DeleteFunc(tablecatalog.Loads(view), func(l tablecatalog.Load) bool { return l.Target != id || !l.IsAppending() })
}

func (s *Access) awaitLoads(ctx context.Context, loads []tablecatalog.Load) error {
	for len(loads) > 0 {
		changed := s.meta.Changes()
		if l, found := tablecatalog.FindLoad(s.meta.View(), loads[0].Staged); !found || !l.IsAppending() || !l.HasCommitOf(loads[0]) {
			loads = loads[1:]
			continue
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// interruptedLoads returns the loads whose rows may still reach a table, and that have lost their client or their node.
func (s *Access) interruptedLoads(ctx context.Context, name string) []tablecatalog.Load {
	view := s.meta.View()
	t, exists := view.Table(name)
	if !exists {
		return nil
	}
	loads := s.appendingLoads(view, t.ID)
	if l, found := tablecatalog.CommittingLoad(view, t.ID); found {
		loads = append(loads, l)
	}
	return slices.DeleteFunc(loads, func(l tablecatalog.Load) bool { return !l.IsInterrupted && !s.hasLostNode(ctx, l) })
}

// hasLostNode reports whether the process that runs a load's statement has ended, is fenced or does not answer.
func (s *Access) hasLostNode(ctx context.Context, l tablecatalog.Load) bool {
	if !l.HasLiveNode(s.meta.View()) || s.nodes.isUnreachable(ctx, l.Node) {
		return true
	}
	if l.Node != s.nodes.self() {
		s.catchUp(ctx) // a later process may have answered, and that has registered before
	}
	return !l.HasLiveNode(s.meta.View())
}

// isUnreachable notices a killed node in the seconds before it is fenced. It reports false for a node without a Flight listener.
func (s *Nodes) isUnreachable(ctx context.Context, id int32) bool {
	node := s.node(id)
	if node.ID < 0 || node.ID == s.nodeID {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, announceTimeout)
	defer cancel()
	return s.CallNode(ctx, node, flightrpc.ActionListNodes, struct{}{}, nil) != nil
}

func errInterruptedLoad(name string) error {
	return Errorf(Unavailable, "table %q may still get the rows of a statement that was interrupted", name)
}

// CheckNoInterruptedLoad fails at once if [Access.AwaitInterruptedLoads] would wait.
func (s *Access) CheckNoInterruptedLoad(ctx context.Context, name string) error {
	if len(s.interruptedLoads(ctx, name)) > 0 {
		return errInterruptedLoad(name)
	}
	return nil
}

// AwaitInterruptedLoads waits, though only for a while, until the loads that have lost their client or their node have ended. The
// client's next run would otherwise find some of the rows missing, and send them again.
func (s *Access) AwaitInterruptedLoads(ctx context.Context, name string) error {
	for deadline := time.Now().Add(interruptedLoadWait); ; {
		changed := s.meta.Changes()
		err := s.CheckNoInterruptedLoad(ctx, name)
		if err == nil || !time.Now().Before(deadline) {
			return err
		}
		select {
		case <-changed:
		case <-time.After(lostNodePoll):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// awaitLostStatements returns once a table has the outcome of each statement that has lost its client or its node.
func (s *Access) awaitLostStatements(ctx context.Context, name string) error {
	if err := s.awaitLostSwap(ctx, name); err != nil {
		return err
	}
	return s.AwaitInterruptedLoads(ctx, name)
}

// awaitLostSwap waits while the outcome of a statement that replaces a table is open, and its node does not answer. The client may
// have lost that node, and decides by what it reads whether to repeat the statement.
func (s *Access) awaitLostSwap(ctx context.Context, name string) error {
	changed := s.meta.Changes()
	l, isOpen := s.openSwap(s.meta.View(), name)
	if !isOpen || !s.hasLostNode(ctx, l) {
		return nil
	}
	timeout := time.After(interruptedLoadWait)
	for lost := l.Staged; isOpen && l.Staged == lost; l, isOpen = s.openSwap(s.meta.View(), name) {
		select {
		case <-changed:
		case <-timeout:
			return Errorf(Unavailable, "it is not settled yet whether a statement has changed table %q, since its node does not answer", name)
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		changed = s.meta.Changes()
	}
	return nil
}

// openSwap returns the load of a statement whose swap may be on its way, or may not be saved for a recovery yet. Only the statement's
// node proposes the swap, and only for a sealed table. The load is dropped after the save.
func (s *Access) openSwap(view *meta.State, name string) (_ tablecatalog.Load, isOpen bool) {
	stored, exists := view.Table(name)
	loads := slices.DeleteFunc(tablecatalog.Loads(view), func(l tablecatalog.Load) bool { return l.Swaps == 0 })
	if !exists || len(loads) == 0 {
		return tablecatalog.Load{}, false
	}
	t, err := s.catalog.AsOf(view, stored.ID)
	if err != nil { // which the read reports
		return tablecatalog.Load{}, false
	}
	for _, l := range loads {
		mayArrive := l.Swaps == t.ID && t.Lifecycle.Phase == tablecatalog.Sealed && l.HasLiveNode(view)
		if mayArrive || t.Lineage().HasReplaced(routing.Identity{ID: uint64(l.Swaps)}) {
			return l, true
		}
	}
	return tablecatalog.Load{}, false
}

// awaitLoadsToRead returns once the loads into a table that this node knows as committed have ended, and no lost node's commit
// can still arrive. It gives up only on a load that has lost its client or its node. Each lookup calls it.
func (s *Access) awaitLoadsToRead(ctx context.Context, name string) error {
	if err := s.awaitLostSwap(ctx, name); err != nil {
		return err
	}
	view := s.meta.View()
	t, exists := view.Table(name)
	if !exists {
		return nil
	}
	if _, isCommitting := tablecatalog.CommittingLoad(view, t.ID); isCommitting {
		if err := s.AwaitInterruptedLoads(ctx, name); err != nil {
			return err
		}
		view = s.meta.View()
	}
	for loads := s.appendingLoads(view, t.ID); len(loads) > 0; {
		waiting, cancel := context.WithTimeout(ctx, interruptedLoadWait)
		err := s.awaitLoads(waiting, loads)
		cancel()
		if err == nil || ctx.Err() != nil {
			return err
		}
		if err := s.CheckNoInterruptedLoad(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

// loadState is what a node knows of the loads into a table.
type loadState struct {
	lastCommit  uint64
	isAppending bool
}

func (s *Access) loadStateOf(view *meta.State, id meta.TableID) loadState {
	return loadState{lastCommit: tablecatalog.LastCommit(view, id), isAppending: len(s.appendingLoads(view, id)) > 0}
}

// isWhole takes the LastCommit of a bucket that was described later. It reports whether the bucket then had all rows of the loads
// that the state knows, and none of any other.
func (l loadState) isWhole(lastCommit uint64) bool {
	return !l.isAppending && l.lastCommit == lastCommit
}

// BeginWholeRead waits for the loads into a table. Its function reports whether the reads since then had no part of a later one.
func (s *Access) BeginWholeRead(ctx context.Context, t *tablecatalog.Table) (isWhole func(context.Context) bool, _ error) {
	if err := s.awaitLoadsToRead(ctx, t.Name); err != nil {
		return nil, err
	}
	before := s.loadStateOf(s.meta.View(), t.ID)
	return func(ctx context.Context) bool {
		return s.catchUp(ctx) && before.isWhole(tablecatalog.LastCommit(s.meta.View(), t.ID))
	}, nil
}
