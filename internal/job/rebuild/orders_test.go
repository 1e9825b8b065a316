package rebuild

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost/hosttest"
	"github.com/tidemark-io/tidemark/internal/testing/orders"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/objstore/mem"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// The rebuild's owners A and B each have their own view of the metadata. The requests of the buckets' leader to the store count as L's.
func TestEveryOrderOfAMoveOfPartitionsAWriterAndATakeover(t *testing.T) {
	bound := orders.DefaultBound()
	bound.Faults = 1 // all pairs take minutes
	orders.Explore(t, bound, func(w *orders.World) {
		metadata := metatest.NewMemory("test")
		var leader, first, second *rig
		var old *tablecatalog.Table
		w.Prepare("the table is filled, and a DELETE begins", func(ctx context.Context) {
			leader = newRig(w.T, hosttest.StartOn(w.T, meta.NewestLevel, metadata.Join(), w.Store("L", mem.New())), dayAndN, byDay())
			leader.write(dayAndN, "[1,1] [1,2] [2,3]")
			old = leader.table()
			_, err := leader.send(ctx, leader.bucketOf(old, "day=2"), 0, "[2,4]")
			require.NoError(w.T, err)
			leader.stop()
			leader.startChanges(leader.plannedChanges("", "[1,1]"))
			first = leader.connect(w.OpenLog("A", metadata))
			second = leader.connect(w.OpenLog("B", metadata))
		})
		writer := &client{rig: leader, table: old, batches: []string{"[2,4]", "[2,5]"}}
		w.Step("A", "copies and swaps", func(ctx context.Context) { first.own(ctx, old.ID) })
		w.Step("C", "repeats a batch for the other partition, and sends the next", writer.send)
		w.Step("B", "takes the rebuild over", func(ctx context.Context) { second.own(ctx, old.ID) })
		w.Settle()
		var retired, stored string
		w.Prepare("the rebuild ends, the old table is dropped, and the new one is read", func(ctx context.Context) {
			leader.startService()
			oldName := leader.done().OldTable
			writer.send(ctx)
			retired = leader.rowsOf(oldName)
			replaced, err := leader.node.Catalog.Table(oldName)
			require.NoError(w.T, err)
			require.NoError(w.T, leader.node.Catalog.Drop(ctx, replaced))
			leader.pass(time.Second)
			stored = leader.rows()
		})
		switch {
		case writer.err != nil:
			w.Failf("the writer has failed: %v", writer.err)
		case stored != "[1,2] [2,3] [2,4] [2,5]":
			w.Failf("the table has %s", stored)
		case strings.TrimSuffix(retired, " [2,5]") != "[1,1] [1,2] [2,3] [2,4]":
			w.Failf("the old table had %s", retired)
		}
	})
}

// B drops the load as it would if the statement's node were lost. A's view of the metadata may still have it.
func TestEveryOrderOfAStatementsSwapAndTheLossOfItsLock(t *testing.T) {
	orders.Explore(t, orders.Bound{Faults: sweep.Count(1, 2), Samples: 10}, func(w *orders.World) {
		metadata := metatest.NewMemory("test")
		leader := newRig(w.T, hosttest.StartOn(w.T, meta.NewestLevel, metadata.Join(), mem.New()), dayAndN, protocol.Options{})
		leader.write(dayAndN, "[1,1] [1,2]")
		old := leader.table()
		leader.stop()
		leader.startChanges(leader.plannedChanges("", "[1,1]"))
		owner := leader.connect(w.OpenLog("A", metadata))
		var seen meta.TableID
		w.Step("A", "copies and swaps", func(ctx context.Context) { owner.own(ctx, old.ID) })
		w.Step("B", "drops the statement's load, and looks at the table", func(ctx context.Context) {
			require.NoError(w.T, leader.node.Catalog.DropLoad(ctx, leader.lock(old)))
			seen = leader.table().ID
		})
		w.Settle()
		leader.own(leader.ctx, old.ID)
		if now := leader.table(); now.ID != seen || now.Lifecycle.Phase != tablecatalog.Ordinary {
			w.Failf("the table was %d without the lock, and is now %d in phase %q", seen, now.ID, now.Lifecycle.Phase)
		}
	})
}

// The statement's node is not the buckets' leader. Nothing drops its load.
func TestEveryOrderOfAStatementsSwapAndTheRestartOfItsNode(t *testing.T) {
	const node = hosttest.NodeID + 1
	orders.Explore(t, orders.Bound{Faults: sweep.Count(1, 2), Samples: 10}, func(w *orders.World) {
		metadata := metatest.NewMemory("test")
		leader := newRig(w.T, hosttest.StartOn(w.T, meta.NewestLevel, metadata.Join(), mem.New()), dayAndN, protocol.Options{})
		start := func(incarnation byte) (epoch int64) {
			registered, err := leader.node.Meta.Do(leader.ctx, meta.RegisterNode{Node: node, ExpectedEpoch: -1, Incarnation: [16]byte{incarnation}})
			require.NoError(w.T, err)
			return int64(registered.ID)
		}
		leader.write(dayAndN, "[1,1] [1,2]")
		old := leader.table()
		leader.stop()
		l := leader.lock(old)
		l.Node, l.NodeEpoch = node, start(1)
		var change tablecatalog.Change
		change.PutLoad(l)
		require.NoError(w.T, leader.node.Catalog.Commit(leader.ctx, &change))
		leader.startChanges(leader.plannedChanges("", "[1,1]"))
		owner := leader.connect(w.OpenLog("A", metadata))
		var seen meta.TableID
		w.Step("A", "copies and swaps", func(ctx context.Context) { owner.own(ctx, old.ID) })
		w.Step("B", "restarts, and looks at the table", func(context.Context) {
			start(2)
			seen = leader.table().ID
		})
		w.Settle()
		leader.own(leader.ctx, old.ID)
		if now := leader.table(); now.ID != seen || now.Lifecycle.Phase != tablecatalog.Ordinary {
			w.Failf("the table was %d after the restart, and is now %d in phase %q", seen, now.ID, now.Lifecycle.Phase)
		}
	})
}

// The statement and its rebuild run in process A. Its client cancels it at any step.
func TestEveryOrderOfAStatementAndItsCancel(t *testing.T) {
	orders.Explore(t, orders.Bound{Faults: sweep.Count(1, 2), Samples: 10}, func(w *orders.World) {
		metadata := metatest.NewMemory("test")
		leader := newRig(w.T, hosttest.StartOn(w.T, meta.NewestLevel, metadata.Join(), mem.New()), dayAndN, protocol.Options{})
		leader.write(dayAndN, "[1,1]")
		leader.stop()
		truncation := leader.truncation()
		owner := leader.connect(w.OpenLog("A", metadata))
		recovery := &recoveryCatalog{log: owner.meta}
		owner.recovery = recovery
		running, cancel := context.WithCancel(leader.ctx)
		defer cancel()
		var answer error
		var seen meta.TableID
		var saved *meta.State
		w.Step("A", "truncates the table, and looks at it", func(ctx context.Context) {
			_ = owner.meta.CatchUp(ctx) // the statement fails without its load
			owner.startService()
			defer owner.stop()
			answer = owner.service.RunStatement(running, truncation)
			saved = recovery.SavedCatalog()
			require.NoError(w.T, leader.meta.CatchUp(leader.ctx))
			seen = leader.table().ID
			owner.pass(time.Second) // for a worker that goes on
		})
		w.Step("C", "cancels the statement", func(context.Context) { cancel() })
		w.Step("C", "waits", func(context.Context) { leader.pass(time.Second) })
		w.Settle()
		leader.own(leader.ctx, truncation.Table.ID)
		switch now := leader.table().ID; {
		case errors.Is(answer, ErrUnknownOutcome) && w.HasSchedule():
		case now != seen, (answer == nil) != (now != truncation.Table.ID):
			w.Failf("table %d was %d at the answer %v, and is now %d", truncation.Table.ID, seen, answer, now)
		case answer == nil && saved == nil:
			w.Failf("the swap was acknowledged before it was saved")
		}
	})
}

// Each owner drops the discarded tables by its own copy of the metadata. The writer has lost the answer to its batch in the first.
func TestEveryOrderOfTheDropOfDiscardedTablesAndAWritersRetry(t *testing.T) {
	orders.Explore(t, orders.Bound{Faults: sweep.Count(0, 1), Samples: 3}, func(w *orders.World) {
		metadata := metatest.NewMemory("test")
		leader := newRig(w.T, hosttest.StartOn(w.T, meta.NewestLevel, metadata.Join(), mem.New()), dayAndN, byDay())
		leader.write(dayAndN, "[2,1]")
		writer := &client{rig: leader, table: leader.table(), batches: []string{"[2,2]", "[2,3]"}}
		_, err := leader.send(leader.ctx, leader.bucketOf(writer.table, "day=2"), 0, "[2,2]")
		require.NoError(w.T, err)
		leader.truncate(maxDiscarded + 1)
		leader.write(dayAndN, "[2,4]")
		leader.stop()
		changes := leader.plannedChanges("[2,5]", "[2,4]")
		leader.startChanges(changes)
		old := leader.table().ID
		for _, process := range []string{"A", "B"} {
			owner := leader.connect(w.OpenLog(process, metadata))
			w.Step(process, "swaps, and drops what has expired", func(ctx context.Context) {
				owner.own(ctx, old)
				owner.startService()
				defer owner.stop()
				owner.pass(time.Second)
			})
		}
		w.Step("C", "repeats its batch, and sends the next", writer.send)
		w.Settle()
		leader.own(leader.ctx, old)
		writer.send(leader.ctx)
		if stored := leader.rows(); writer.err != nil || stored != "[2,3] [2,5]" {
			w.Failf("the table has %s, and the writer the error %v", stored, writer.err)
		}
	})
}

// The table that got the moved stream is replaced in turn, or gets a lake. Either could take the rows from the first old table.
func TestEveryOrderOfTheExpiryOfAnOldTableThatReadsAMovedStream(t *testing.T) {
	for name, endanger := range map[string]func(*rig){"rebuild": func(r *rig) { r.rebuildWithShortKeep() }, "lake": (*rig).addLake} {
		t.Run(name, func(t *testing.T) {
			orders.Explore(t, orders.Bound{Faults: sweep.Count(0, 2), Samples: 10}, func(w *orders.World) {
				metadata := metatest.NewMemory("test")
				n := hosttest.StartOn(w.T, meta.NewestLevel, metadata.Join(), mem.New())
				n.Lake = completeLake{}
				n.Restart()
				leader := newRig(w.T, n, dayAndN, byDay())
				leader.write(dayAndN, "[1,1] [2,2] [2,3]")
				old, _ := leader.change("", "[1,1]")
				endanger(leader)
				leader.stop()
				expire := func(process string, later time.Duration) {
					owner := leader.connect(w.OpenLog(process, metadata))
					w.Step(process, "drops what has expired", func(context.Context) {
						n.Jump(later)
						owner.startService()
						defer owner.stop()
						owner.pass(10 * time.Second) // also for a round of the leader's retention
						if _, err := n.Catalog.Table(old); err == nil && leader.rowsOf(old) != "[1,1] [2,2] [2,3]" {
							w.Failf("the old table has %s", leader.rowsOf(old))
						}
					})
				}
				expire("A", time.Hour)
				expire("B", defaultKeepOld)
				expire("C", 0)
				w.Settle()
				if left := n.Catalog.Names(""); len(left) > 1 && !w.HasSchedule() {
					w.Failf("without a fault, the tables are %v", left)
				}
			})
		})
	}
}

// The job's hold is a key, which each owner reads from its own copy of the metadata.
func TestEveryOrderOfTheExpiryOfAnOldTableThatAJobHolds(t *testing.T) {
	const hold = "hold"
	isHeld := func(log *meta.Log) bool {
		_, exists := log.View().Get(hold)
		return exists
	}
	orders.Explore(t, orders.Bound{Faults: sweep.Count(0, 2), Samples: 10}, func(w *orders.World) {
		metadata := metatest.NewMemory("test")
		n := hosttest.StartOn(w.T, meta.NewestLevel, metadata.Join(), mem.New())
		leader := newRig(w.T, n, dayAndN, protocol.Options{PrimaryKey: []string{"n"}})
		old := leader.rebuildWithShortKeep()
		leader.stop()
		require.NoError(w.T, n.Meta.DoAll(leader.ctx, meta.PutKv{Key: hold, Value: []byte("unread")}))
		n.Jump(time.Hour)
		expire := func(process string) {
			owner := leader.connect(w.OpenLog(process, metadata))
			owner.isHeld = func(meta.TableID) bool { return isHeld(owner.meta) }
			w.Step(process, "drops what has expired", func(context.Context) {
				owner.startService()
				defer owner.stop()
				owner.pass(time.Second)
				if _, err := n.Catalog.Table(old); err != nil && isHeld(n.Meta) {
					w.Failf("the old table is held: %v", err)
				}
			})
		}
		expire("A")
		job := w.OpenLog("J", metadata)
		w.Step("J", "passes the old table", func(ctx context.Context) { _ = job.DoAll(ctx, meta.DeleteKv{Key: hold}) }) // the hold may stay
		expire("B")
		w.Settle()
		if left := n.Catalog.Names(""); len(left) > 1 && !w.HasSchedule() {
			w.Failf("without a fault, the tables are %v", left)
		}
	})
}

// connect returns another process that rebuilds the rig's table. The buckets' leader first applies its commands, as it does for a peer.
func (r *rig) connect(log *meta.Log) *rig {
	log.AfterPropose(func(ctx context.Context, _ *meta.State, _ []meta.Command) error { return r.node.Meta.CatchUp(ctx) })
	other := *r
	other.meta = log
	other.catalog = tablecatalog.New(log, tablecatalog.Options{})
	return &other
}

// own runs the rebuild of a table until it has ended, or for some seconds.
func (r *rig) own(ctx context.Context, table meta.TableID) {
	_ = r.meta.CatchUp(ctx) // an owner may have an old view
	r.startService()
	defer r.stop()
	for range 200 {
		if record, err := loadRecord(r.meta.View(), table); err == nil && !record.isRunning() {
			return
		}
		_ = backoff.Sleep(ctx, 100*time.Millisecond) // the loop ends anyway
	}
}

// client writes batches to the partition day=2. The table's successor gets those that were refused, from sequence number 0.
type client struct {
	rig      *rig
	table    *tablecatalog.Table
	batches  []string // not yet acknowledged
	sequence int32
	err      error // of the last try
}

// send gives up after some seconds, and may be called again.
func (c *client) send(ctx context.Context) {
	for tries := 0; len(c.batches) > 0 && tries < 10; tries++ {
		_, c.err = c.rig.send(ctx, c.rig.bucketOf(c.table, "day=2"), c.sequence, c.batches[0])
		switch {
		case c.err == nil:
			c.batches = c.batches[1:]
			c.sequence++
		case strings.Contains(c.err.Error(), protocol.TableReplaced):
			c.table = c.rig.table()
			c.sequence = 0
		default:
			_ = backoff.Sleep(ctx, time.Second) // the next try reports the end of ctx
		}
	}
}
