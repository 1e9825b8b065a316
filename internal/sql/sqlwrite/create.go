package sqlwrite

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const notCreated = "The table was not created"

// creation fills a table under another name, and renames it at the end.
type creation struct {
	service    *Service
	ctx        context.Context
	request    Request
	unfinished *tablecatalog.Table
	rows       *rowWrite
}

func (s *Service) openCreation(ctx context.Context, r Request, schema *arrow.Schema) (Statement, error) {
	if err := auth.AuthorizeCreate(ctx, r.Table); err != nil {
		return nil, err
	}
	if err := tablecatalog.CheckName(r.Table); err != nil {
		return nil, err
	}
	switch _, err := s.table(ctx, r.Table); {
	case err == nil && r.IfNotExists:
		return noChange{}, nil
	case err == nil:
		return nil, fmt.Errorf("table %q %w", r.Table, tablecatalog.ErrExists)
	case !errors.Is(err, tablecatalog.ErrNotFound):
		return nil, err
	}
	c := &creation{service: s, ctx: ctx, request: r}
	// The table may be created although the caller has gone, and must then be known to be dropped.
	creating, cancel := detached(ctx)
	defer cancel()
	var err error
	if c.unfinished, err = s.o.Catalog.CreateUnfinished(creating, s.o.Names.New(r.Table), r.Table, schema, protocol.Options{}); err != nil {
		return nil, err
	}
	if c.rows, err = s.newRowWrite(ctx, c.unfinished, schema); err != nil {
		c.drop()
		return nil, err
	}
	return c, nil
}

// detached returns a context for a change of the metadata whose outcome must be known.
func detached(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(ctx), tableservice.CallTimeout)
}

const unfinishedMark = "__new_n"

// UnfinishedNames names the tables that are to get another name. If the process ends before that, the node's next one drops them.
type UnfinishedNames struct {
	node    int32
	process uint32
}

// NewUnfinishedNames returns the names of a new process.
func NewUnfinishedNames(node int32) *UnfinishedNames {
	return &UnfinishedNames{node: node, process: rand.Uint32()}
}

// nodeMark is in the names of this node's unfinished tables, and processMark in the names of this process's.
func (u *UnfinishedNames) nodeMark() string    { return fmt.Sprintf("%s%d_", unfinishedMark, u.node) }
func (u *UnfinishedNames) processMark() string { return fmt.Sprintf("%s%08x", u.nodeMark(), u.process) }

// New returns a temporary name for a table.
func (u *UnfinishedNames) New(name string) string {
	const maxStemBytes = 80
	database, table := protocol.SplitName(name)
	return fmt.Sprintf("%s.%s%s%08x", database, table[:min(len(table), maxStemBytes)], u.processMark(), rand.Uint32())
}

func (c *creation) Add(rows arrow.RecordBatch) error { return c.rows.Add(rows) }

func (c *creation) Finish(cause error) (int64, error) {
	err := c.rows.close(cause)
	if err == nil { // the query's tables may be dropped next
		err = c.service.o.Tables.Buckets.EnsureInDataStore(c.ctx, c.unfinished.ID)
	}
	if err == nil {
		err = c.ctx.Err()
	}
	if err != nil {
		c.drop()
		return 0, failure(err, notCreated, false)
	}
	var rename tablecatalog.Change
	rename.Set(c.unfinished, c.request.Table, tablecatalog.Lifecycle{})
	ctx, cancel := detached(c.ctx)
	defer cancel()
	err = c.service.o.Catalog.Commit(ctx, &rename)
	if err == nil {
		return c.rows.submitted, nil
	}
	isDropped := c.drop()
	_, isRejected := errors.AsType[*meta.Rejection](err)
	switch {
	case isTaken(err) && c.request.IfNotExists:
		return 0, nil
	case isTaken(err) || isRejected || isDropped:
		return 0, failure(err, notCreated, false)
	}
	return 0, failure(err, "The table may have been created; if so, it has all its rows", true)
}

// drop removes the unfinished table, and reports whether it has.
func (c *creation) drop() bool {
	ctx, cancel := detached(c.ctx)
	defer cancel()
	err := c.service.dropUnfinished(ctx, c.unfinished)
	if err != nil {
		c.service.o.Log.Warn("cannot drop the table of a failed CREATE TABLE AS; this node tries again at its next start", "table", c.unfinished.Name, "error", err)
	}
	return err == nil
}

// dropUnfinished fails if the table has been renamed meanwhile.
func (s *Service) dropUnfinished(ctx context.Context, t *tablecatalog.Table) error {
	var change tablecatalog.Change
	change.Expect(t)
	change.Drop(t)
	return s.o.Catalog.Commit(ctx, &change)
}

// DropAbandoned removes the unfinished tables of this node's earlier processes, and the temporary tables of sessions that have ended.
// It is a reconciler's function.
func (s *Service) DropAbandoned(ctx context.Context, view *meta.State) error {
	if node, _ := view.Node(s.o.NodeID); node.Epoch > s.o.NodeEpoch() { // this process was replaced, so the other tables may belong to its successor
		return nil
	}
	if err := s.dropEndedTemporary(ctx, view); err != nil || s.isTidy.Load() {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, tableservice.CallTimeout)
	defer cancel()
	for stored := range view.Tables() {
		if !strings.Contains(stored.Name, s.o.Names.nodeMark()) || strings.Contains(stored.Name, s.o.Names.processMark()) {
			continue
		}
		if _, isLoad := tablecatalog.FindLoad(view, stored.Name); isLoad { // a user chose such a name for its database
			continue
		}
		t, err := s.o.Catalog.ByID(stored.ID)
		if err != nil {
			return err
		}
		if t.Lifecycle.Phase != tablecatalog.Ordinary || t.Lifecycle.Owner == "" { // a user chose such a name
			continue
		}
		if err := s.dropUnfinished(ctx, t); err != nil {
			return err
		}
		s.o.Log.Info("dropped the table of an interrupted CREATE TABLE AS or view creation", "table", t.Name)
	}
	s.isTidy.Store(true)
	return nil
}

// noChange is a statement that has nothing to do.
type noChange struct{}

func (noChange) Add(arrow.RecordBatch) error       { return nil }
func (noChange) Finish(cause error) (int64, error) { return 0, cause }
