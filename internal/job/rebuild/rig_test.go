package rebuild

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/job/tablejob"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost/hosttest"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

var tableT = protocol.Named{Name: "t"}

// rig is a single node with the table "t", in virtual time.
type rig struct {
	t       *testing.T
	ctx     context.Context
	node    *hosttest.Node
	tables  *tableservice.Service
	service *Service
	hooks   *hooks
	stop    func()
	// These configure the next service.
	meta        *meta.Log
	catalog     *tablecatalog.Catalog
	memoryBytes int64
	sortDir     string
	isHeld      func(meta.TableID) bool
	recovery    RecoveryCatalog
	disk        *Disk
	nodeID      int32

	differenceReader DifferenceReader
}

// hooks stands for the ingestions, and lets a test act at the steps of a swap.
type hooks struct {
	Filler
	mu sync.Mutex
	// unsettled is returned once the table is sealed, or before the pause too if early is set.
	unsettled error
	early     bool
	sealed    func()
	tables    *tablecatalog.Catalog
}

func (h *hooks) CheckPlan(context.Context, Plan) ([]string, error) { return nil, nil }

func (h *hooks) SaveProgress(context.Context, meta.TableID) {}

func (h *hooks) ObserveCopy(*tablecatalog.Table) Observer { return nil }

func (h *hooks) CheckSettled(id meta.TableID, _ []arrowbatch.Source) error {
	h.mu.Lock()
	unsettled, early, sealed := h.unsettled, h.early, h.sealed
	h.mu.Unlock()
	t, err := h.tables.ByID(id)
	if err != nil || (t.Lifecycle.Phase != tablecatalog.Sealed && !early) {
		return err
	}
	if sealed != nil {
		sealed()
	}
	return unsettled
}

func (h *hooks) set(edit func(*hooks)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	edit(h)
}

// holdBack keeps a rebuild from its pause until the result is called.
func (r *rig) holdBack() (release func()) {
	r.hooks.set(func(h *hooks) {
		h.unsettled = tableservice.Errorf(tableservice.Aborted, "held back")
		h.early = true
	})
	return func() {
		r.hooks.set(func(h *hooks) {
			h.unsettled = nil
			h.early = false
		})
	}
}

func run(t *testing.T, columns string, options protocol.Options, test func(*testing.T, *rig)) {
	synctest.Test(t, func(t *testing.T) { test(t, newRig(t, hosttest.Start(t, meta.NewestLevel), columns, options)) })
}

func newRig(t *testing.T, n *hosttest.Node, columns string, options protocol.Options) *rig {
	r := &rig{t: t, ctx: t.Context(), node: n, meta: n.Meta, catalog: n.Catalog, hooks: &hooks{tables: n.Catalog}}
	r.connectTables()
	r.startService()
	t.Cleanup(func() { r.stop() })
	_, err := n.Catalog.Create(r.ctx, "t", arrowtest.Schema(columns), options)
	require.NoError(t, err)
	return r
}

// connectTables must be repeated after a restart of the node.
func (r *rig) connectTables() {
	n := r.node
	r.tables = tableservice.New(tableservice.Options{
		NodeID: hosttest.NodeID, Meta: n.Meta, Catalog: n.Catalog, Tablets: n.Host, LookupBytes: 1 << 26, Now: n.Now,
		Address: func(int32) string { return "" },
		CheckSpace: func(bytes, later int64) error {
			if r.disk == nil {
				return nil
			}
			return r.disk.Check(bytes + later)
		},
	})
	r.t.Cleanup(r.tables.Close)
}

func (r *rig) startService() {
	// So little memory makes a chunk of each batch, and takes several passes to find merges.
	s := New(Options{
		Env: tablejob.Env{
			NodeID: cmp.Or(r.nodeID, hosttest.NodeID), Meta: r.meta, Catalog: r.catalog, Tables: r.tables, Now: r.node.Now, Log: slog.New(slog.DiscardHandler),
		},
		MemoryBytes: cmp.Or(r.memoryBytes, 256), SortDir: r.sortDir, IsHeld: r.isHeld, Recovery: r.recovery, Disk: r.disk,
		Store: func(context.Context) (objstore.Store, error) { return r.node.Objects(), nil },
	})
	s.AddFiller(Ingestion, r.hooks)
	s.SetDifferenceReader(r.differenceReader)
	ctx, cancel := context.WithCancel(context.Background())
	var following sync.WaitGroup
	following.Go(func() {
		for ctx.Err() == nil {
			changed := r.meta.Changes()
			_ = s.Jobs().Reconcile(ctx, r.meta.View()) // the next change repeats it
			select {
			case <-changed:
			case <-ctx.Done():
			}
		}
	})
	r.service = s
	r.stop = func() {
		cancel()
		following.Wait()
		require.NoError(r.t, s.Jobs().Close(context.Background()))
	}
}

// interrupt ends the worker wherever it is, and starts a new one.
func (r *rig) interrupt() {
	r.stop()
	r.startService()
}

func (r *rig) pass(d time.Duration) { require.NoError(r.t, backoff.Sleep(r.ctx, d)) }

func (r *rig) tryPut(command flightrpc.Put, columns, rows string) error {
	schema := arrowtest.Schema(columns)
	command.Op = flightrpc.OpAppendTable
	w, err := r.tables.Writes.OpenWriter(r.ctx, command, schema, tableservice.WriterOptions{})
	if err != nil {
		return err
	}
	err = w.Write(r.ctx, tableservice.Input{Rows: arrowtest.Rows(r.t, schema, rows)})
	return cmp.Or(w.Close(), err)
}

func (r *rig) write(columns, rows string) {
	r.t.Helper()
	require.NoError(r.t, r.tryPut(flightrpc.Put{Path: []string{"t"}}, columns, rows))
}

func (r *rig) delete(columns, rows string) {
	r.t.Helper()
	require.NoError(r.t, r.tryPut(flightrpc.Put{Path: []string{"t"}, Delete: true}, columns, rows))
}

func (r *rig) alter(a protocol.Alteration) {
	r.t.Helper()
	_, err := r.tables.DDL.AlterTable(r.ctx, flightrpc.AlterTable{Named: tableT, Alteration: a})
	require.NoError(r.t, err)
}

func (r *rig) lines(name string) []string {
	r.t.Helper()
	plan, err := r.tables.Plans.Plan(r.ctx, name, flightrpc.Selection{})
	require.NoError(r.t, err)
	lines := []string{}
	require.NoError(r.t, r.tables.Scans.Read(r.ctx, plan, func(rows arrow.RecordBatch, _ protocol.Batch) error {
		lines = append(lines, arrowtest.Lines(rows)...)
		return nil
	}))
	return lines
}

// rows returns those of "t", sorted as text.
func (r *rig) rows() string { return r.rowsOf("t") }

func (r *rig) rowsOf(name string) string {
	return strings.Join(slices.Sorted(slices.Values(r.lines(name))), " ")
}

func (r *rig) table() *tablecatalog.Table {
	t, err := r.node.Catalog.Table("t")
	require.NoError(r.t, err)
	return t
}

func (r *rig) start(shape protocol.Reshape) {
	r.t.Helper()
	_, err := r.service.Start(r.ctx, protocol.RebuildTable{Named: tableT, Reshape: shape})
	require.NoError(r.t, err)
}

func (r *rig) state() *protocol.Rebuild {
	r.t.Helper()
	state, err := r.service.Describe(r.ctx, flightrpc.OnRebuild{Named: tableT})
	require.NoError(r.t, err)
	return state
}

// ended waits until the rebuild no longer runs.
func (r *rig) ended() *protocol.Rebuild {
	r.t.Helper()
	for range 600 {
		if state := r.state(); state.State != protocol.RebuildRunning {
			return state
		}
		r.pass(100 * time.Millisecond)
	}
	require.FailNow(r.t, "the rebuild does not end", "%+v", r.state())
	return nil
}

func (r *rig) done() *protocol.Rebuild {
	r.t.Helper()
	state := r.ended()
	require.Equal(r.t, protocol.RebuildDone, state.State, "%+v", state)
	return state
}

func (r *rig) rebuild(shape protocol.Reshape) *protocol.Rebuild {
	r.t.Helper()
	r.start(shape)
	return r.done()
}

// keys returns the metadata keys that rebuilds use.
func (r *rig) keys() (keys []string) {
	synctest.Wait()
	for _, prefix := range []string{recordPrefix, positionPrefix, tablecatalog.SourcePrefix} {
		for key := range r.node.Meta.View().List(prefix) {
			keys = append(keys, key)
		}
	}
	return keys
}

func columns(text string) protocol.Schema { return protocol.Schema{Schema: arrowtest.Schema(text)} }

func keyedBy(key ...string) protocol.Options { return protocol.Options{PrimaryKey: key, Buckets: 2} }
