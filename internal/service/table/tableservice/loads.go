package tableservice

import (
	"context"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// interruptedLoadWait is how long a read or a statement waits for the loads of its table that have lost their clients.
const interruptedLoadWait = 30 * time.Second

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
		if l, found := tablecatalog.FindLoad(s.meta.View(), loads[0].Staged); !found || !l.IsAppending() {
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

// interruptedLoads returns the appending loads into a table that have lost their client or their node. Each lookup calls it.
func (s *Access) interruptedLoads(ctx context.Context, name string) []tablecatalog.Load {
	view := s.meta.View()
	t, exists := view.Table(name)
	if !exists {
		return nil
	}
	return slices.DeleteFunc(s.appendingLoads(view, t.ID), func(l tablecatalog.Load) bool {
		return !l.IsInterrupted && l.HasLiveNode(view) && !s.nodes.isUnreachable(ctx, l.Node)
	})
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
	return Errorf(Unavailable, "table %q is still getting the rows of an INSERT or COPY that was interrupted after its commit", name)
}

// CheckNoInterruptedLoad fails at once if [Access.AwaitInterruptedLoads] would wait.
func (s *Access) CheckNoInterruptedLoad(ctx context.Context, name string) error {
	if len(s.interruptedLoads(ctx, name)) > 0 {
		return errInterruptedLoad(name)
	}
	return nil
}

// AwaitInterruptedLoads is [Access.AwaitLoads] for the loads that have lost their client or their node, and waits only for a while.
// The client's next run would otherwise find some of the rows missing, and send them again.
func (s *Access) AwaitInterruptedLoads(ctx context.Context, name string) error {
	loads := s.interruptedLoads(ctx, name)
	if len(loads) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, interruptedLoadWait, errInterruptedLoad(name))
	defer cancel()
	return s.awaitLoads(ctx, loads)
}

// awaitLoadsToRead is [Access.AwaitInterruptedLoads] for a read, which goes on with a warning.
func (s *Access) awaitLoadsToRead(ctx context.Context, name string) {
	if err := s.AwaitInterruptedLoads(ctx, name); err != nil {
		warning.Add(ctx, "%v", err)
	}
}
