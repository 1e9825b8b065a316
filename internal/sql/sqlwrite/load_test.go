package sqlwrite

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/base/budget"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/job/jobs"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/storecatalog"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/sql/sqlrows"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	loadedColumns = "id int64, n int64"
	threeRows     = "insert into t values (1, 1), (2, 2), (3, 3)"
)

var (
	allThree    = []string{"[1,1]", "[2,2]", "[3,3]"}
	partitioned = protocol.Options{Buckets: 2, PartitionBy: []string{"id"}}
	keyed       = protocol.Options{PrimaryKey: []string{"id"}, PartitionBy: []string{"id"}}
	summed      = protocol.Options{PrimaryKey: []string{"id"}, PartitionBy: []string{"id"}, Aggregates: map[string]string{"n": "sum"}}
)

func (r *rig) create(options protocol.Options) *tablecatalog.Table {
	t, err := r.node.Catalog.Create(r.ctx, "t", arrowtest.Schema(loadedColumns), options)
	require.NoError(r.t, err)
	return t
}

// pass lets virtual time go by.
func (r *rig) pass(d time.Duration) { _ = backoff.Sleep(r.ctx, d) }

// runJobs runs those of the rig's service until the test ends.
func (r *rig) runJobs() { r.reconcile(r.service.Jobs()) }

func (r *rig) reconcile(source jobs.Source) {
	ctx, cancel := context.WithCancel(context.Background())
	var reconciler sync.WaitGroup
	reconciler.Go(func() {
		for ctx.Err() == nil {
			changed := r.node.Meta.Changes()
			_ = source.Reconcile(ctx, r.node.Meta.View())
			await(ctx, changed, runningStatement{})
		}
	})
	r.t.Cleanup(func() {
		cancel()
		reconciler.Wait()
		require.NoError(r.t, source.Close(context.Background()))
	})
}

type processKey struct{}

// process is another process of the rig's node, or an earlier one. It calls step before each write of rows, and after each change
// of the metadata that its statement makes.
type process struct {
	*Service
	ctx    context.Context
	cancel context.CancelFunc
}

func (r *rig) newProcess(step func() error) *process {
	n := r.node
	tables := tableservice.New(tableservice.Options{
		NodeID: r.service.o.NodeID, Meta: n.Meta, Catalog: n.Catalog, Tablets: n.Host, LookupBytes: 1 << 26, Now: n.Now,
		Address: func(int32) string { return "" },
		CheckSpace: func(bytes, _ int64) error {
			if bytes == 0 { // no rows are written
				return nil
			}
			return step()
		},
	})
	r.t.Cleanup(tables.Close)
	options := r.service.o
	options.Tables = tables
	p := &process{Service: New(options)}
	p.ctx, p.cancel = context.WithCancel(context.WithValue(r.ctx, processKey{}, p))
	n.Meta.AfterPropose(func(ctx context.Context, _ *meta.State, _ []meta.Command) error {
		if ctx.Value(processKey{}) != p {
			return nil
		}
		return step()
	})
	return p
}

func (p *process) start(r *rig, statement string) <-chan error {
	result := make(chan error, 1)
	go func() {
		_, err := p.Run(p.ctx, Parse(statement, true), r.session)
		result <- err
	}()
	return result
}

// holdAt runs a statement in another process until a condition holds at one of its steps. finish lets it go on, and returns its error.
func (r *rig) holdAt(statement string, isReached func(tablecatalog.Load) bool) (p *process, finish func() error) {
	resume := make(chan struct{})
	p = r.newProcess(func() error {
		if slices.ContainsFunc(tablecatalog.Loads(r.node.Meta.View()), isReached) {
			<-resume
		}
		return nil
	})
	result := p.start(r, statement)
	r.pass(time.Second)
	return p, func() error {
		close(resume)
		return <-result
	}
}

func isStaging(l tablecatalog.Load) bool { return !l.IsCommitted() }

func (r *rig) requireNoLoad() {
	r.t.Helper()
	require.Empty(r.t, tablecatalog.Loads(r.node.Meta.View()))
	require.NotContains(r.t, strings.Join(r.tables(), " "), "__load_")
}

func TestAStatementThatIsCutOffAtAnyStepStoresAllItsRowsOrNone(t *testing.T) {
	for target, options := range map[string]protocol.Options{"log": partitioned, "sums": summed} {
		for _, cut := range []string{"crash", "failure", "cancel", "stop"} {
			t.Run(target+"/"+cut, func(t *testing.T) {
				outcomes := map[int]int{}
				for step, isCut := 1, true; isCut; step++ {
					withTables(t, func(t *testing.T, r *rig) {
						r.create(options)
						isCut = r.cutAt(step, cut)
						outcomes[len(r.rows("t"))]++
					})
				}
				require.Len(t, outcomes, 2, "steps by the number of stored rows: %v", outcomes)
				require.Greater(t, outcomes[len(allThree)], 3, "cuts after the commit point")
			})
		}
	}
}

// cutAt runs a statement, disturbs it at one step, and checks the table against its answer. It reports whether there was such a step.
func (r *rig) cutAt(step int, cut string) (isCut bool) {
	t := r.t
	var mu sync.Mutex
	var stopping sync.WaitGroup
	var p *process
	steps := 0
	wake := make(chan struct{})
	p = r.newProcess(func() error {
		mu.Lock()
		steps++
		now := steps
		mu.Unlock()
		switch {
		case cut == "crash" && now >= step: // or a long sleep, since it goes on after its successor has acted
			<-wake
		case now != step:
		case cut == "failure":
			return errors.New("no answer")
		case cut == "cancel":
			p.cancel()
		case cut == "stop":
			stopping.Go(func() { p.Drain(context.Background()) })
			r.pass(time.Millisecond)
		}
		return nil
	})
	result := p.start(r, threeRows)
	r.pass(10 * time.Second)
	r.runJobs()
	r.pass(10 * time.Second)
	r.requireNoLoad()
	stored := r.rows("t")
	if len(stored) > 0 {
		require.Equal(t, allThree, stored, "step %d", step)
	}
	close(wake)
	err := <-result
	stopping.Wait()
	r.pass(10 * time.Second)
	r.requireNoLoad()
	require.Equal(t, stored, r.rows("t"), "step %d", step)
	if len(stored) > 0 {
		require.NoError(t, err, "step %d", step)
	} else {
		require.Regexp(t, "Rows stored before that: 0$", err, "step %d", step)
		require.False(t, MayHaveChanged(err))
	}
	return steps >= step
}

func TestOnlyTheCommitOfALoadAndItsStopWaitForTheRecoveryCatalog(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		r.create(summed)
		var waits []bool
		r.node.Meta.AfterPropose(func(_ context.Context, before *meta.State, commands []meta.Command) error {
			if _, ofTables := commands[0].(meta.ChangeTables); ofTables {
				waits = append(waits, storecatalog.MustSave(before, commands))
			}
			return nil
		})
		r.expect("insert into t values (1, 9223372036854775807), (2, 0)", ok)
		require.Equal(t, []bool{false, true, false}, waits, "begin, commit, drop")
		waits = nil
		r.expect(threeRows, "42000")
		r.expect("drop table "+tablecatalog.Loads(r.node.Meta.View())[0].Staged, ok)
		require.Equal(t, []bool{false, true, true, true}, waits, "begin, commit, stop, drop")
	})
}

func TestDroppingAStagedTableUploadsNoOtherStream(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		id := r.create(protocol.Options{Buckets: 2, BucketKey: []string{"id"}}).ID
		r.expect(threeRows, ok)
		r.pass(time.Second)
		view := r.node.Meta.View()
		for n := range int32(2) {
			b, _ := view.Bucket(meta.BucketID{Table: id, Partition: meta.NoPartition, Bucket: n})
			stream, _ := view.Stream(b.Stream)
			require.Zero(t, stream.End)
		}
		require.Zero(t, view.DroppedCount())
		require.Equal(t, allThree, r.rows("t"))
	})
}

func TestOneBatchForOneBucketIsNotStaged(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		r.create(protocol.Options{Buckets: 3})
		_, finish := r.holdAt(threeRows, isStaging)
		require.Equal(t, allThree, r.rows("t"))
		require.NoError(t, finish())
	})
}

func TestALongLoadUsesAllBucketsAndKeepsThemWhenTheTableGetsMore(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		target := r.create(protocol.Options{Buckets: 2})
		const batches, batchRows = 4, 65536
		batch := arrowtest.Rows(t, arrowtest.Schema(loadedColumns), strings.Repeat("[1,1] ", batchRows))
		appends := 0
		var mu sync.Mutex
		p := r.newProcess(func() error {
			mu.Lock()
			defer mu.Unlock()
			if !slices.ContainsFunc(tablecatalog.Loads(r.node.Meta.View()), tablecatalog.Load.IsAppending) {
				return nil
			}
			appends++
			if appends != 3 { // the commit and one write are done
				return nil
			}
			return errors.Join(errors.New("no answer"), meta.NewTables(r.node.Meta).AddBuckets(r.ctx, target.ID, 2, 1))
		})
		write, err := p.firstAttempt().openInsert(p.ctx, target, batch.Schema(), false)
		require.NoError(t, err)
		for range batches {
			require.NoError(t, write.Add(batch))
		}
		_, err = write.Finish(nil)
		require.NoError(t, err)
		for bucket, want := range []int64{batches * batchRows / 2, batches * batchRows / 2, 0} {
			end, err := r.service.o.Tables.Buckets.HighWatermark(r.ctx, meta.BucketID{Table: target.ID, Partition: meta.NoPartition, Bucket: int32(bucket)})
			require.NoError(t, err)
			require.Equal(t, want, end)
		}
	})
}

func TestARowThatTheTableWouldRefuseIsFoundBeforeTheCommit(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		schema := arrowtest.Schema("id string, a int64, b int64")
		fields := schema.Fields()
		fields[2].Nullable = false
		options := protocol.Options{PrimaryKey: []string{"id"}, PartitionBy: []string{"id"}, Aggregates: map[string]string{"a": "max"}}
		_, err := r.node.Catalog.Create(r.ctx, "t", arrow.NewSchema(fields, nil), options)
		require.NoError(t, err)
		r.expect(
			"insert into t values ('a', 1, 1), ('b', 2, 2)", ok,
			"insert into t (id, a) values ('a', 3), ('b', 4), ('a', 5)", ok,
			"insert into t (id, a) values ('a', 6), ('c', 7)", "invalid",
			fmt.Sprintf("insert into t values ('a', 8, 8), ('%s', 9, 9)", strings.Repeat("x", meta.MaxKeyBytes+1)), "invalid",
		)
		require.Equal(t, []string{`["a",5,1]`, `["b",4,2]`}, r.rows("t"))
		r.requireNoLoad()
	})
}

func TestALoadThatCannotBeFinishedRefusesTheRetryUntilAUserDecides(t *testing.T) {
	for decision, want := range map[string][]string{
		"alter table t append from %s": {"[1,9223372036854775807]", "[2,2]", "[3,3]"},
		"drop table %s":                {"[1,9223372036854775806]", "[2,2]", "[3,3]"},
	} {
		withTables(t, func(t *testing.T, r *rig) {
			r.runJobs()
			r.create(summed)
			r.expect("insert into t values (1, 9223372036854775807)", ok)
			_, err := r.service.Run(r.ctx, Parse(threeRows, true), r.session)
			require.Regexp(t, "overflows the sum.* at least 0, at most 3.* APPEND FROM .* DROP TABLE", err)
			require.True(t, MayHaveChanged(err))
			r.pass(10 * time.Second)
			staged := tablecatalog.Loads(r.node.Meta.View())[0].Staged
			r.expect(threeRows, "42000", "insert into t values (2, 2)", "42000", "alter table t append from "+staged, "42000")

			target, err := r.node.Catalog.Table("t")
			require.NoError(t, err)
			rows := arrowtest.Rows(t, arrowtest.Schema(loadedColumns), "[1,-1]")
			writer, err := r.service.openWriter(r.ctx, target, rows.Schema(), nil)
			require.NoError(t, err)
			require.NoError(t, errors.Join(writer.Write(r.ctx, tableservice.Input{Rows: rows}), writer.Close()))
			r.expect(fmt.Sprintf(decision, staged), ok, "insert into t values (2, 0), (3, 0)", ok)
			r.requireNoLoad()
			got := r.rows("t")
			require.Equal(t, want[0], got[0])
			if strings.HasPrefix(decision, "alter") {
				require.Equal(t, want, got)
			}
		})
	}
}

func (r *rig) setPhase(phase tablecatalog.Phase) {
	t, err := r.node.Catalog.Table("t")
	require.NoError(r.t, err)
	var change tablecatalog.Change
	change.SetPhase(t, phase)
	require.NoError(r.t, r.node.Catalog.Commit(r.ctx, &change))
}

// swap replaces table t with an empty one, as a rebuild does that calls the column n total.
func (r *rig) swap() {
	old, err := r.node.Catalog.Table("t")
	require.NoError(r.t, err)
	next, err := r.node.Catalog.Create(r.ctx, "next", arrowtest.Schema("id int64, total string"), partitioned)
	require.NoError(r.t, err)
	r.replace(old, next, map[string]string{"n": "total"})
}

func (r *rig) replace(old, next *tablecatalog.Table, renamed map[string]string) {
	var change tablecatalog.Change
	change.Set(old, tablecatalog.RetiredName(old.Name, old.ID), tablecatalog.Lifecycle{Phase: tablecatalog.Retired, Owner: old.Name})
	change.Set(next, old.Name, tablecatalog.Lifecycle{Ancestry: r.node.Catalog.Succeed(old, protocol.Predecessor{Source: 1, Renamed: renamed})})
	require.NoError(r.t, r.node.Catalog.Commit(r.ctx, &change))
}

func TestALoadIsNotCommittedWhileItsTableIsPausedAndThenGoesToTheSuccessor(t *testing.T) {
	for name, options := range map[string]protocol.Options{"staged": partitioned, "one batch": {}} {
		t.Run(name, func(t *testing.T) {
			withTables(t, func(t *testing.T, r *rig) {
				old := r.create(options)
				r.setPhase(tablecatalog.Draining)
				result := r.newProcess(func() error { return nil }).start(r, threeRows)
				r.pass(time.Second)
				require.NoError(t, r.service.o.Tables.Writes.DrainWrites(r.ctx, old.ID))
				require.Empty(t, r.rows("t"))
				r.swap()
				require.NoError(t, <-result)
				require.Equal(t, []string{`[1,"1"]`, `[2,"2"]`, `[3,"3"]`}, r.rows("t"))
				r.requireNoLoad()
			})
		})
	}
}

func TestAWaitingStatementGoesToTheSuccessorAlsoIfTheOldTableIsDropped(t *testing.T) {
	for _, options := range []protocol.Options{partitioned, {}} {
		withTables(t, func(t *testing.T, r *rig) {
			old := r.create(options)
			next, err := r.node.Catalog.Create(r.ctx, "next", old.Newest().Schema, options)
			require.NoError(t, err)
			r.setPhase(tablecatalog.Draining)
			result := r.newProcess(func() error { return nil }).start(r, threeRows)
			r.pass(time.Second)

			var change tablecatalog.Change
			change.Command.Drop = []meta.DropTable{{Table: old.ID}}
			change.Set(next, old.Name, tablecatalog.Lifecycle{Predecessors: []protocol.Predecessor{{ID: uint64(old.ID), Source: 1}}})
			require.NoError(t, r.node.Catalog.Commit(r.ctx, &change))
			require.NoError(t, <-result)
			require.Equal(t, allThree, r.rows("t"))
			r.requireNoLoad()
		})
	}
}

func TestASwapWaitsForACommittedLoad(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		old := r.create(partitioned)
		_, finish := r.holdAt(threeRows, tablecatalog.Load.IsAppending)
		r.setPhase(tablecatalog.Draining)
		pause, cancel := context.WithTimeout(r.ctx, time.Second)
		defer cancel()
		drainErr := r.service.o.Tables.Writes.DrainWrites(pause, old.ID)
		require.NoError(t, finish())
		require.ErrorIs(t, drainErr, context.DeadlineExceeded)
		require.NoError(t, r.service.o.Tables.Writes.DrainWrites(r.ctx, old.ID))
		require.Equal(t, allThree, r.rows("t"))
	})
}

func TestASwapByAnOlderReleaseThatDidNotWaitIsReported(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		r.create(partitioned)
		_, finish := r.holdAt(threeRows, tablecatalog.Load.IsAppending)
		r.swap()
		require.ErrorContains(t, finish(), "rebuilt before it had all rows")
		staged := tablecatalog.Loads(r.node.Meta.View())[0].Staged
		r.expect(threeRows, "42000", "alter table t append from "+staged, "invalid", "drop table "+staged, ok, threeRows, ok)
	})
}

func TestChangesOfTheTargetAfterTheCommitActOnTheRowsOfTheLoad(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		r.create(partitioned)
		_, finish := r.holdAt(threeRows, tablecatalog.Load.IsAppending)
		staged := tablecatalog.Loads(r.node.Meta.View())[0].Staged
		require.Equal(t, []string{"default.t"}, r.node.Catalog.RightsNames(staged))
		r.expect("drop table "+staged, "invalid", "alter table t add note text", ok, "alter table t rename to u", ok)
		require.Equal(t, []string{"default.u"}, r.node.Catalog.RightsNames(staged))

		renamed, err := r.node.Catalog.Table("u")
		require.NoError(t, err)
		var replacement tablecatalog.Change
		r.node.Catalog.TakeName(&replacement, renamed, "default.v", tablecatalog.Ancestry{})
		require.NoError(t, r.node.Catalog.Commit(r.ctx, &replacement))
		require.Equal(t, []string{"default.v"}, r.node.Catalog.RightsNames(staged))
		require.NoError(t, finish())
		require.Equal(t, []string{"[1,1,null]", "[2,2,null]", "[3,3,null]"}, r.rows("v"))
	})
}

func TestDroppingATableDropsWhatIsStagedForIt(t *testing.T) {
	for _, isReached := range []func(tablecatalog.Load) bool{isStaging, tablecatalog.Load.IsAppending} {
		withTables(t, func(t *testing.T, r *rig) {
			r.create(partitioned)
			_, finish := r.holdAt(threeRows, isReached)
			isCommitted := tablecatalog.Loads(r.node.Meta.View())[0].IsCommitted()
			r.expect("drop table t", ok)
			require.Empty(t, r.tables())
			require.Equal(t, isCommitted, finish() == nil)
			require.Empty(t, r.tables())
			r.requireNoLoad()
		})
	}
}

func TestAReadWaitsForALoadThatHasLostItsClient(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		r.create(partitioned)
		p, finish := r.holdAt(threeRows, tablecatalog.Load.IsAppending)
		r.service = p.Service
		r.runJobs()
		p.cancel()
		synctest.Wait()
		read := make(chan []string)
		go func() { read <- r.rows("t") }()
		r.pass(time.Second)
		require.NoError(t, finish())
		require.Equal(t, allThree, <-read)
	})
}

// interrupt commits threeRows, and marks the load as its statement would before it answers with a warning.
func (r *rig) interrupt() (finish func() error) {
	_, finish = r.holdAt(threeRows, tablecatalog.Load.IsAppending)
	r.service.markInterrupted(r.ctx, tablecatalog.Loads(r.node.Meta.View())[0].Staged)
	return finish
}

func TestALookupWaitsForAnInterruptedLoad(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		r.create(keyed)
		key := arrowtest.Rows(t, arrowtest.Schema("id int64"), "[2]")
		lookup, err := r.service.o.Tables.Lookups.OpenLookup(r.ctx, flightrpc.Lookup{Path: []string{"t"}})
		require.NoError(t, err)
		require.NoError(t, lookup.MatchKeys(key.Schema()))
		finish := r.interrupt()
		finished := make(chan error, 1)
		time.AfterFunc(time.Second, func() { finished <- finish() })
		found, err := lookup.Find(r.ctx, key, 0)
		require.NoError(t, errors.Join(err, <-finished))
		require.Equal(t, []string{"[2,2]"}, arrowtest.Lines(found.Rows))
	})
}

// fakePeers has one node, which answers each action with err.
type fakePeers struct {
	tableservice.Peers
	err *error
}

func (p fakePeers) Peer(protocol.Node, uint64) (tableservice.Peer, error) {
	return fakePeer{err: *p.err}, nil
}

type fakePeer struct {
	tableservice.Peer
	err error
}

func (p fakePeer) Action(context.Context, string, any, any) error { return p.err }

// withLostPeers returns a service of the rig's node that gets no answer from any other.
func (r *rig) withLostPeers() *tableservice.Service {
	n := r.node
	tables := tableservice.New(tableservice.Options{
		NodeID: r.service.o.NodeID, Meta: n.Meta, Catalog: n.Catalog, Tablets: n.Host, Now: n.Now,
		Address: func(int32) string { return "lost" }, Peers: fakePeers{err: new(errors.New("connection refused"))},
	})
	r.t.Cleanup(tables.Close)
	return tables
}

func TestADescriptionRefusesReadsWhileAnInterruptedLoadCannotEnd(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		r.create(partitioned)
		finish := r.interrupt()
		described, err := r.service.o.Tables.Catalog.DescribeToRead(r.ctx, flightrpc.DescribeTable{Name: "t"})
		require.NoError(t, errors.Join(err, finish()))
		require.NotEmpty(t, described.Buckets)
		require.Contains(t, described.ReadWarnings.Refusal(), "interrupted")
	})
}

func TestInAClusterALoadAnnouncesItsLockBeforeItCommits(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		table := r.create(partitioned)
		var isAnnounced bool
		r.service.o.Announce = func() { _, isAnnounced = tablecatalog.CommittingLoad(r.node.Meta.View(), table.ID) }
		for range 4 { // the later ones share a staged table
			isAnnounced = false
			r.expect(threeRows, ok)
			require.True(t, isAnnounced)
			require.False(t, r.isLocked())
		}
		require.Len(t, r.rows("t"), 4*len(allThree))
	})
}

func TestALoadCountsAsInterruptedOnceItsNodeIsUnreachableOrHasRestarted(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		r.create(partitioned)
		_, finish := r.holdAt(threeRows, tablecatalog.Load.IsAppending)
		defer func() { require.NoError(t, finish()) }()
		var answer error
		other := tableservice.New(tableservice.Options{
			NodeID: 2, Meta: r.node.Meta, Catalog: r.node.Catalog, Address: func(int32) string { return "first" }, Peers: fakePeers{err: &answer},
		})
		defer other.Close()
		require.NoError(t, other.Access.CheckNoInterruptedLoad(r.ctx, "default.t"))
		answer = errors.New("connection refused")
		require.Error(t, other.Access.CheckNoInterruptedLoad(r.ctx, "default.t"))

		view := r.node.Meta.View()
		restarted, _ := view.Apply(view.Index()+1, meta.Entry{Commands: []meta.Command{meta.RegisterNode{Node: r.service.o.NodeID, ExpectedEpoch: -1}}})
		require.False(t, tablecatalog.Loads(restarted)[0].HasLiveNode(restarted))
	})
}

func TestNoRowIsAppendedBeforeTheRecoveryCatalogHasTheCommit(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		r.create(partitioned)
		var isStoreBack atomic.Bool
		save := func(context.Context) error {
			if !isStoreBack.Load() && slices.ContainsFunc(tablecatalog.Loads(r.node.Meta.View()), tablecatalog.Load.IsCommitted) {
				return errors.New("the catalog was not saved")
			}
			return nil
		}
		r.service.o.SaveCatalog = save
		r.node.Meta.AfterPropose(func(ctx context.Context, before *meta.State, commands []meta.Command) error {
			if !storecatalog.MustSave(before, commands) {
				return nil
			}
			return save(ctx)
		})
		r.runJobs()
		r.expect(threeRows, ok)
		r.pass(time.Minute)
		for p := range r.table().Partitions() {
			for n := range p.Buckets() {
				end, err := r.service.o.Tables.Buckets.HighWatermark(r.ctx, meta.BucketID{Table: r.table().ID, Partition: p.ID, Bucket: n})
				require.NoError(t, err)
				require.Zero(t, end)
			}
		}
		isStoreBack.Store(true)
		require.Equal(t, allThree, r.rows("t"))
	})
}

func TestAStartingNodeDoesNotTakeAStagedTableForAnUnfinishedOne(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		const name = "shop__new_n1_eu.orders__new_n1_eu"
		r.expect("create schema shop__new_n1_eu", ok)
		_, err := r.node.Catalog.Create(r.ctx, name, arrowtest.Schema(loadedColumns), partitioned)
		require.NoError(t, err)
		_, finish := r.holdAt(strings.Replace(threeRows, " t ", " "+name+" ", 1), tablecatalog.Load.IsAppending)
		require.NoError(t, errors.Join(r.service.DropAbandoned(r.ctx, r.node.Meta.View()), finish()))
		require.Equal(t, allThree, r.rows(name))
	})
}

func TestKeysAreCheckedInTheTargetAfterAnotherTableHasTakenItsName(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		const create = "create table t (id bigint primary key, n bigint not null)"
		r.expect(create, ok, "insert into t values (1, 1)", ok)
		target, err := r.node.Catalog.Table("t")
		require.NoError(t, err)
		check := r.service.o.Tables.NewPrecheck(target)
		r.expect("alter table t rename to u", ok, create, ok, "insert into t values (2, 2)", ok)
		require.NoError(t, check.Check(r.ctx, arrowtest.Rows(t, arrowtest.Schema("id int64"), "[1]")))
		require.ErrorContains(t, check.Check(r.ctx, arrowtest.Rows(t, arrowtest.Schema("id int64"), "[2]")), "is new")
	})
}

func TestARenameTakesAlongALoadThatBeginsForTheTablesPredecessor(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		old := r.create(partitioned)
		r.swap()
		successor, err := r.node.Catalog.Table("t")
		require.NoError(t, err)
		const staged = "default.t__load_1"
		ctx := r.racing(func() {
			_, err := r.node.Catalog.BeginLoad(r.ctx, tablecatalog.Load{Staged: staged}, old.ID, old.Newest().Schema)
			require.NoError(t, err)
		})
		require.NoError(t, r.node.Catalog.Rename(ctx, map[*tablecatalog.Table]string{successor: "u"}))
		require.Equal(t, []string{"default.u"}, r.node.Catalog.RightsNames(staged))
	})
}

func TestLargeStatementsWaitForMemoryAndSmallOnesDoNot(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		memory := Memory{Rows: budget.New(statementBytes), LargeRows: budget.New(largeStatementBytes)}
		r.service.o.Memory = memory
		r.expect("create table t (note text)", ok)
		insert := func(bytes int) string { return fmt.Sprintf("insert into t values ('%s')", strings.Repeat("x", bytes)) }
		require.NoError(t, memory.Rows.Acquire(r.ctx, 1))
		r.expect(insert(1), ok)
		_, err := r.service.Run(r.ctx, Parse(insert(2*smallRowsBytes), true), r.session)
		require.Equal(t, tableservice.Exhausted, tableservice.KindOf(err))
		time.AfterFunc(time.Minute, func() { memory.Rows.Release(1) })
		r.expect(insert(largeRowsBytes+1), ok)
		require.Len(t, r.rows("t"), 2)
		for _, b := range []*budget.Budget{memory.Rows, memory.LargeRows} {
			held, _ := b.Used()
			require.Zero(t, held)
		}
	})
}

// racingContext calls a function when it is first consulted, which a change of the catalog does between its plan and its command.
type racingContext struct {
	context.Context
	race func()
}

func (c racingContext) Err() error {
	c.race()
	return c.Context.Err()
}

func (c racingContext) Done() <-chan struct{} {
	c.race()
	return c.Context.Done()
}

func (r *rig) racing(race func()) context.Context {
	return racingContext{Context: r.ctx, race: sync.OnceFunc(race)}
}

func TestATableIsDroppedAlthoughItsLoadEndsMeanwhile(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		target := r.create(partitioned)
		_, finish := r.holdAt(threeRows, tablecatalog.Load.IsAppending)
		require.NoError(t, r.node.Catalog.Drop(r.racing(func() { require.NoError(t, finish()) }), target))
		require.Empty(t, r.tables())
	})
}

func TestAStagedTableHasTheRightsOfItsTargetsPresentName(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		target := r.create(partitioned)
		r.expect("alter table t rename to u", ok)
		ctx := r.racing(func() { r.expect("alter table u rename to v", ok) })
		staged, err := r.node.Catalog.BeginLoad(ctx, tablecatalog.Load{Staged: "default.t__load_1"}, target.ID, target.Newest().Schema)
		require.NoError(t, err)
		require.Equal(t, []string{"default.v"}, staged.RightsNames())
	})
}

func TestARenameTakesAlongALoadThatBeginsMeanwhile(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		target := r.create(partitioned)
		const staged = "default.t__load_1"
		ctx := r.racing(func() {
			_, err := r.node.Catalog.BeginLoad(r.ctx, tablecatalog.Load{Staged: staged}, target.ID, target.Newest().Schema)
			require.NoError(t, err)
		})
		require.NoError(t, r.node.Catalog.Rename(ctx, map[*tablecatalog.Table]string{target: "u"}))
		require.Equal(t, []string{"default.u"}, r.node.Catalog.RightsNames(staged))
		require.ErrorIs(t, r.node.Catalog.Rename(ctx, map[*tablecatalog.Table]string{target: "v"}), meta.ConfigConflict)
	})
}

func TestATableIsRenamedAlthoughItsLoadEndsMeanwhile(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		target := r.create(partitioned)
		_, finish := r.holdAt(threeRows, tablecatalog.Load.IsAppending)
		ctx := r.racing(func() { require.NoError(t, finish()) })
		require.NoError(t, r.node.Catalog.Rename(ctx, map[*tablecatalog.Table]string{target: "u"}))
		require.Equal(t, allThree, r.rows("u"))
	})
}

func TestADropOfOwnedTablesIsAConflictIfALoadEndsMeanwhile(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		target := r.create(partitioned)
		_, finish := r.holdAt(threeRows, tablecatalog.Load.IsAppending)
		var change tablecatalog.Change
		change.Drop(r.node.Catalog.ExpectOwned(&change, target)[0])
		require.NoError(t, finish())
		require.ErrorIs(t, r.node.Catalog.Commit(r.ctx, &change), meta.ConfigConflict)
	})
}

func TestAStoppedLoadIsNotResumedInACopyOfItsTarget(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		old := r.create(summed)
		next, err := r.node.Catalog.Create(r.ctx, "next", old.Newest().Schema, summed) // a rebuild that began before the load
		require.NoError(t, err)
		r.expect("insert into t values (1, 9223372036854775807)", ok, threeRows, "42000")
		staged := tablecatalog.Loads(r.node.Meta.View())[0].Staged
		r.replace(old, next, nil)
		requireRefusals := func() {
			r.expect("alter table t append from "+staged, "invalid")
			_, err := r.service.Run(r.ctx, Parse(threeRows, true), r.session)
			require.ErrorContains(t, err, "DROP TABLE")
			require.NotContains(t, err.Error(), "APPEND FROM")
		}
		requireRefusals()
		r.runJobs()
		r.pass(10 * time.Second)
		requireRefusals()
	})
}

func TestAStoppedLoadRefusesTheRetryAlsoAfterARebuild(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		r.create(summed)
		r.expect("insert into t values (1, 9223372036854775807)", ok, threeRows, "42000")
		staged := tablecatalog.Loads(r.node.Meta.View())[0].Staged
		r.swap()
		const retry = "insert into t values (2, 'a'), (3, 'b')"
		r.expect(retry, "42000")
		r.runJobs()
		r.pass(10 * time.Second)
		feeds := r.service.o.Tables.Feeds
		require.ErrorContains(t, feeds.CheckRead(r.ctx, "t", nil, ""), "only a part of an INSERT")
		r.expect(retry, "42000", "drop table "+staged, ok, retry, ok)
		require.NoError(t, feeds.CheckRead(r.ctx, "t", nil, ""))
		r.requireNoLoad()
	})
}

func TestTheNextStatementWaitsForOneThatSucceededWithAWarning(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		r.create(keyed)
		p := r.newProcess(func() error {
			if slices.ContainsFunc(tablecatalog.Loads(r.node.Meta.View()), tablecatalog.Load.IsAppending) {
				return errors.New("no space")
			}
			return nil
		})
		require.NoError(t, <-p.start(r, threeRows))
		next := r.newProcess(func() error { return nil }).start(r, "update t set n = 9 where id = 1")
		r.pass(time.Second)
		r.runJobs()
		require.NoError(t, <-next)
		r.pass(10 * time.Second)
		require.Equal(t, []string{"[1,9]", "[2,2]", "[3,3]"}, r.rows("t"))
	})
}

func TestALoadFailsIfAnotherClientsRowsAreAmongItsStagedOnes(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		r.create(partitioned)
		_, finish := r.holdAt(threeRows, isStaging)
		staged, err := r.node.Catalog.Table(tablecatalog.Loads(r.node.Meta.View())[0].Staged)
		require.NoError(t, err)
		rows := arrowtest.Rows(t, arrowtest.Schema(loadedColumns), "[7,7]")
		writer, err := r.service.openWriter(r.ctx, staged, rows.Schema(), nil)
		require.NoError(t, err)
		require.NoError(t, errors.Join(writer.Write(r.ctx, tableservice.Input{Rows: rows}), writer.Close()))
		require.Regexp(t, "another client wrote .* Rows stored before that: 0$", finish())
		require.Empty(t, r.rows("t"))
		r.requireNoLoad()
	})
}

// startCopy runs a COPY into table t, whose client is the pipe.
func (r *rig) startCopy() (*io.PipeWriter, <-chan error) {
	data, client := io.Pipe()
	c := Copy{Into: tokensOf("t"), Format: sqlrows.Format{IsCSV: true, Delimiter: ',', Quote: '"', Escape: '"'}, Begin: func(int) io.Reader { return data }}
	result := make(chan error, 1)
	go func() {
		_, err := r.service.Copy(r.ctx, c, r.session)
		_ = data.CloseWithError(err)
		result <- err
	}()
	return client, result
}

func TestOneClientCanFeedMoreCopiesThanFitTheMemory(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		memory := budget.New(statementBytes)
		r.service.o.Memory = Memory{Rows: memory}
		r.expect("create table t (note text)", ok)
		const copies, rounds, lines = 3, 3, 200
		line := strings.Repeat("x", 1000)
		var clients [copies]*io.PipeWriter
		var results [copies]<-chan error
		for i := range copies {
			clients[i], results[i] = r.startCopy()
		}
		for range rounds {
			for _, client := range clients {
				_, err := io.WriteString(client, strings.Repeat(line, 200)+strings.Repeat("x\n"+line, lines)) // which ends within a row
				require.NoError(t, err)
			}
		}
		r.pass(10 * time.Second)
		held, _ := memory.Used()
		require.Zero(t, held)
		require.Empty(t, r.rows("t"))
		for i, client := range clients {
			require.NoError(t, client.Close())
			require.NoError(t, <-results[i])
		}
		require.Len(t, r.rows("t"), copies*(rounds*lines+1))
		r.requireNoLoad()
	})
}

func TestALoadStaysWithItsNodeUntilThatIsDown(t *testing.T) {
	view := meta.Empty()
	apply := func(commands ...meta.Command) {
		var results []meta.Result
		view, results = view.Apply(view.Index()+1, meta.Entry{Commands: commands})
		for _, result := range results {
			require.NoError(t, result.Err())
		}
	}
	start := func(id int32) {
		apply(meta.RegisterNode{Node: id, ExpectedEpoch: -1}, meta.AnnounceLevel{Node: id, Level: meta.LevelCluster})
		if !view.Clustered() {
			apply(meta.RaiseLevel{Level: meta.LevelCluster, Nodes: []int32{id}})
		}
		node, _ := view.Node(id)
		apply(meta.RegisterBroker{NodeEpoch: node.Epoch, Broker: meta.Broker{ID: id, Kafka: []string{"h:1"}}})
	}
	s := &Service{o: Options{NodeID: 1}}
	start(1)
	start(2)
	require.EqualValues(t, 2, s.ownerOf(view, tablecatalog.Load{Node: 2}))
	second, _ := view.Broker(2)
	apply(meta.SetBrokerState{Node: 2, Epoch: second.Epoch, State: meta.BrokerStopped})
	require.EqualValues(t, 1, s.ownerOf(view, tablecatalog.Load{Node: 2}))
}

func TestADropOfAnUncommittedLoadFailsAfterItsCommit(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		r.create(partitioned)
		var uncommitted tablecatalog.Load
		_, finish := r.holdAt(threeRows, func(l tablecatalog.Load) bool {
			if !l.IsCommitted() {
				uncommitted = l
			}
			return l.IsCommitted()
		})
		err := r.node.Catalog.DropLoad(r.ctx, uncommitted)
		require.NoError(t, finish())
		require.ErrorIs(t, err, meta.ConfigConflict)
	})
}

func TestAStatementSaysThatItsLoadWasDroppedAtWhicheverStep(t *testing.T) {
	for step, isDropped := int32(1), true; isDropped; step++ {
		withTables(t, func(t *testing.T, r *rig) {
			r.create(partitioned)
			isDropped = false
			var steps atomic.Int32
			drop := func() {
				loads := tablecatalog.Loads(r.node.Meta.View())
				if slices.ContainsFunc(loads, isStaging) && steps.Add(1) == step {
					isDropped = true
					require.NoError(t, r.node.Catalog.DropLoad(r.ctx, loads[0]))
				}
			}
			p := r.newProcess(func() error {
				drop()
				return nil
			})
			p.ctx = racingContext{Context: p.ctx, race: drop}
			err := <-p.start(r, threeRows)
			if !isDropped {
				require.NoError(t, err)
				require.Greater(t, step, int32(3), "steps before the commit")
				return
			}
			require.Regexp(t, "purge.* Rows stored before that: 0$", err, "step %d", step)
			require.Empty(t, r.rows("t"))
			r.requireNoLoad()
		})
	}
}
