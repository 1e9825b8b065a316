// Package statementmodel runs statements that replace logs, beside open writers, while the caller kills and recovers the server.
// Each acknowledged change must stay, and each failed one must never appear.
//
// Each row has an owner, who alone changes it. So a client knows its rows exactly, although all clients of a table wait for each other.
package statementmodel

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	columns = "id int64, owner int64, part int64, n int64"
	// Two owners of a shared table only write: one all the time, and one at the start and the end.
	busyWriter, idleWriter = -1, -2

	patience = 5 * time.Minute
	// pace leaves processor time for the statements.
	pace = 50 * time.Millisecond
)

// Node has the addresses of a node's listeners, which stay the same when it restarts.
type Node struct{ Postgres, Flight, HTTP string }

// Fault disturbs the nodes.
type Fault struct {
	// Run returns once the nodes run again.
	Run func()
	// IsRecovery means that the metadata is restored from the store, which may lack the latest swap.
	IsRecovery bool
}

// Options configure [Run].
type Options struct {
	Seed  uint64
	Nodes []Node
	// Store is the nodes' object store, and StoreURL begins the locations of its objects.
	Store    objstore.Store
	StoreURL string
	// HasWorkers adds views and MERGE. Without SQL workers, the clients compute their changes as the Python package does.
	HasWorkers bool
	// Faults run one after the other, each after about Statements more acknowledged statements.
	Faults     []Fault
	Statements int64
}

type row struct{ id, owner, part, n int64 }

func (r row) String() string { return fmt.Sprintf("[%d,%d,%d,%d]", r.id, r.owner, r.part, r.n) }

// table has clients that run statements. If it has only one, that may also truncate it, and nobody else writes to it.
type table struct {
	name    string
	options protocol.Options
	clients []*client
	// written has the rows of the two writers.
	written [2][]row
	// lakeUUID is empty without a lake.
	lakeUUID string
}

type model struct {
	Options
	t      *testing.T
	ctx    context.Context
	flight *tableclient.Client
	tables []*table
	// acknowledged counts the statements that have replaced a table, refused those that have failed, and unanswered the others.
	acknowledged, refused, unanswered atomic.Int64
	// recoverySteps rises at the start and at the end of each recovery, so it is odd during one.
	recoverySteps atomic.Int64
}

// Run creates its tables in the default database, and returns after the last fault and a check of all tables, lakes and views.
func Run(t *testing.T, o Options) {
	m := &model{Options: o, t: t, ctx: t.Context()}
	random := rand.New(rand.NewPCG(o.Seed, 0))
	m.connect()
	m.create("plain", protocol.Options{Lake: true}, 2, random)
	m.create("parted", protocol.Options{PartitionBy: []string{"part"}, Buckets: 2}, 2, random)
	m.create("emptied", protocol.Options{PartitionBy: []string{"part"}, Lake: true}, 1, random)

	var load sync.WaitGroup
	running, stop := context.WithCancel(m.ctx)
	defer load.Wait()
	defer stop()
	for _, each := range m.tables {
		for _, c := range each.clients {
			load.Go(func() { c.run(running) })
		}
		if len(each.clients) > 1 {
			load.Go(func() { assert.NoError(t, m.write(running, each, busyWriter), each.name) })
			load.Go(func() { assert.NoError(t, m.write(running, each, idleWriter), each.name) })
		}
	}
	for _, fault := range o.Faults {
		m.awaitStatements()
		time.Sleep(time.Duration(random.IntN(200)) * time.Millisecond) // chooses the step that the fault interrupts
		m.runFault(fault)
	}
	m.awaitStatements()
	stop()
	load.Wait()
	require.False(t, t.Failed())
	t.Logf("%d statements were acknowledged, %d failed, and %d got no answer", m.acknowledged.Load(), m.refused.Load(), m.unanswered.Load())
	for _, each := range m.tables {
		m.check(each)
	}
}

func (m *model) runFault(fault Fault) {
	if fault.IsRecovery {
		m.recoverySteps.Add(1)
		defer m.recoverySteps.Add(1)
	}
	fault.Run()
}

func (m *model) connect() {
	addresses := m.Nodes[0].Flight
	for _, n := range m.Nodes[1:] {
		addresses += "," + n.Flight
	}
	var err error
	m.flight, err = tableclient.Dial(addresses)
	require.NoError(m.t, err)
	m.t.Cleanup(func() { assert.NoError(m.t, m.flight.Close()) })
}

func (m *model) create(name string, options protocol.Options, clients int, random *rand.Rand) {
	_, err := m.flight.CreateTable(m.ctx, name, arrowtest.Schema(columns), options)
	require.NoError(m.t, err)
	t := &table{name: name, options: options}
	for owner := range clients {
		node := m.Nodes[(len(m.tables)+owner)%len(m.Nodes)]
		t.clients = append(t.clients, &client{model: m, table: t, owner: int64(owner), node: node, random: rand.New(rand.NewPCG(random.Uint64(), 0))})
	}
	m.tables = append(m.tables, t)
	if options.Lake {
		t.lakeUUID = m.loadLake(t).Metadata.UUID
	}
	if m.HasWorkers {
		query := "select owner, count(*) as row_count, sum(n)::bigint as total from " + name + " group by owner"
		_, err := m.flight.CreateView(m.ctx, protocol.ViewSpec{Name: t.viewName(), Query: query})
		require.NoError(m.t, err)
	}
}

func (t *table) viewName() string { return t.name + "_totals" }

// awaitStatements fails if the statements make no progress, however slow the machine is.
func (m *model) awaitStatements() {
	for goal := m.acknowledged.Load() + m.Statements; m.acknowledged.Load() < goal; {
		before := m.acknowledged.Load()
		require.Eventually(m.t, func() bool { return m.t.Failed() || m.acknowledged.Load() > before }, patience, time.Millisecond)
		require.False(m.t, m.t.Failed())
	}
}

// write keeps one writer open until running ends.
func (m *model) write(running context.Context, t *table, owner int64) error {
	options := tableclient.WriterOptions{RetryTimeout: patience}
	w, err := m.flight.NewWriter(m.ctx, t.name, options)
	if err != nil {
		return err
	}
	written := &t.written[-owner-1]
	send := func() error {
		id := int64(len(*written))
		*written = append(*written, row{id: id, owner: owner, part: id % parts})
		rows := arrowtest.Rows(m.t, arrowtest.Schema(columns), (*written)[id].String())
		stepsBefore := m.recoverySteps.Load()
		err := errors.Join(w.Write(rows), w.Flush())
		metRecovery := stepsBefore%2 == 1 || m.recoverySteps.Load() != stepsBefore
		if status.Code(err) != codes.NotFound || !metRecovery {
			return err
		}
		// A recovery has undone the swap that the writer had followed. The lost table had no row of it, or the check will show that.
		_ = w.Close() // it repeats the error
		reopened, err := m.flight.NewWriter(m.ctx, t.name, options)
		if err != nil {
			return err
		}
		w = reopened
		return errors.Join(w.Write(rows), w.Flush())
	}
	err = send()
	for err == nil && running.Err() == nil {
		time.Sleep(pace)
		if owner == busyWriter {
			err = send()
		}
	}
	if err == nil {
		err = send()
	}
	return errors.Join(err, w.Close())
}

// sortedByID is for the rows of one owner.
func sortedByID(rows []row) []row {
	return slices.SortedFunc(slices.Values(rows), func(a, b row) int { return int(a.id - b.id) })
}
