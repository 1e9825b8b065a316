package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	counterCount   = 6
	counterClients = 4
	// counterPace leaves CPU time for the rebuilds and failovers.
	counterPace = 100 * time.Millisecond
)

// changedNothing matches the errors which promise that their statement had no effect.
var changedNothing = regexp.MustCompile(`No row (of this statement )?was|Rows stored before that: 0`)

// counterLedger is what the clients were told. The table counters has a primary key, and tally is a log with one counter
// in its partition 0.
type counterLedger struct {
	// The clients that read the same value of nextKeys compete for the same keys.
	nextKeys atomic.Int64

	mu sync.Mutex
	// added and maybeAdded count the increments of each counter that were acknowledged, or whose outcome is unknown.
	added, maybeAdded map[string]int64
	returned          map[string][]int64
	// winners and maybeWinners have the clients that have inserted each key.
	winners, maybeWinners map[int64][]int64
	// steps counts the acknowledged statements of each kind, and refused the inserts of keys that existed.
	steps   map[string]int
	refused int
}

// counterClient uses one node, and connects again after an error.
type counterClient struct {
	id     int64
	f      *fixture
	ledger *counterLedger
	random *rand.Rand
	conn   *pgx.Conn // nil unless it is connected
}

func (c *counterClient) run(ctx context.Context) {
	defer c.disconnect()
	for ctx.Err() == nil {
		time.Sleep(counterPace)
		if c.conn == nil {
			node := c.f.Nodes[int(c.id)%len(c.f.Nodes)]
			c.conn, _ = pgx.Connect(ctx, "postgres://any@"+node.PostgresAddr+"/tidemark?sslmode=disable") // its node may be down
			continue
		}
		id := c.random.IntN(counterCount)
		switch kind := c.random.IntN(5); {
		case c.id == counterClients:
			c.add("log", "update tally set n = n + 1 where part = 0 returning n", "tally")
		case kind == 0:
			c.add("one", fmt.Sprintf("update counters set n = n + 1 where id = %d returning n", id), fmt.Sprint(id))
		case kind == 1:
			c.add("upsert", fmt.Sprintf("insert into counters as c (id, n) values (%d, 1) on conflict (id) do update set n = c.n + 1 returning n", id), fmt.Sprint(id))
		case kind == 2:
			c.add("several", "update counters set n = n + 1 where id < 3 returning n", "0", "1", "2")
		default:
			c.insertKeys()
		}
	}
}

func (c *counterClient) disconnect() {
	if c.conn != nil {
		_ = c.conn.Close(c.f.ctx)
		c.conn = nil
	}
}

// execute returns the values of a statement's RETURNING, and whether it may have had an effect in spite of its error.
func (c *counterClient) execute(statement string) (values []int64, isUnknown bool, err error) {
	rows, _ := c.conn.Query(c.f.ctx, statement, pgx.QueryExecModeSimpleProtocol) // the rows have the error
	values, err = pgx.CollectRows(rows, pgx.RowTo[int64])
	if err == nil {
		return values, false, nil
	}
	if isDuplicate(err) {
		return nil, false, err
	}
	c.f.t.Logf("%s: %v", statement, err)
	c.disconnect()
	return nil, !changedNothing.MatchString(err.Error()), err
}

func isDuplicate(err error) bool {
	refusal, isRefusal := errors.AsType[*pgconn.PgError](err)
	return isRefusal && refusal.Code == "23505"
}

func (c *counterClient) add(kind, statement string, counters ...string) {
	values, isUnknown, err := c.execute(statement)
	l := c.ledger
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, name := range counters {
		if err == nil {
			l.added[name]++
		}
		if isUnknown {
			l.maybeAdded[name]++
		}
	}
	if err != nil {
		return
	}
	l.steps[kind]++
	assert.Len(c.f.t, values, len(counters), statement)
	if len(counters) == 1 {
		l.returned[counters[0]] = append(l.returned[counters[0]], values...)
	}
}

// insertKeys inserts one key or three, which are in several buckets.
func (c *counterClient) insertKeys() {
	l := c.ledger
	turn := l.nextKeys.Load()
	keys := []int64{3 * turn, 3*turn + 1, 3*turn + 2}[:1+2*c.random.IntN(2)]
	var rows []string
	for _, key := range keys {
		rows = append(rows, fmt.Sprintf("(%d, %d)", key, c.id))
	}
	_, isUnknown, err := c.execute("insert into winners values " + strings.Join(rows, ", "))
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, key := range keys {
		if err == nil {
			l.winners[key] = append(l.winners[key], c.id)
		}
		if isUnknown {
			l.maybeWinners[key] = append(l.maybeWinners[key], c.id)
		}
	}
	if err == nil {
		l.steps["insert"]++
	}
	if isDuplicate(err) { // so each turn has a loser
		l.refused++
		l.nextKeys.CompareAndSwap(turn, turn+1)
	}
}

// writeOverFlight adds to another column of the counters, and returns the sums. The table's merge rule sums that column, so a statement
// that stores a row as it has read it earlier loses a part of them.
func (l *counterLedger) writeOverFlight(ctx context.Context, f *fixture, client *tableclient.Client) (sums [counterCount]int64, _ error) {
	writer, err := client.NewWriter(f.ctx, "counters", tableclient.WriterOptions{RetryTimeout: 5 * time.Minute})
	if err != nil {
		return sums, err
	}
	for turn := 0; err == nil && ctx.Err() == nil; turn++ {
		id := turn % counterCount
		sums[id]++
		row := arrowtest.Rows(f.t, arrowtest.Schema("id int64, writes int64"), fmt.Sprintf("[%d,1]", id))
		err = errors.Join(writer.Write(row), writer.Flush())
		l.mu.Lock()
		l.steps["flight"]++
		l.mu.Unlock()
		time.Sleep(counterPace)
	}
	return sums, errors.Join(err, writer.Close())
}

// appendOverFlight writes rising numbers to the partitions of tally that the statements move, and returns them.
func appendOverFlight(ctx context.Context, f *fixture, client *tableclient.Client) (numbers []int64, _ error) {
	writer, err := client.NewWriter(f.ctx, "tally", tableclient.WriterOptions{RetryTimeout: 5 * time.Minute})
	if err != nil {
		return nil, err
	}
	for n := int64(0); err == nil && ctx.Err() == nil; n++ {
		numbers = append(numbers, n)
		row := arrowtest.Rows(f.t, arrowtest.Schema("part int64, n int64"), fmt.Sprintf("[%d,%d]", 1+n%3, n))
		err = errors.Join(writer.Write(row), writer.Flush())
		time.Sleep(counterPace)
	}
	return numbers, errors.Join(err, writer.Close())
}

// awaitSteps returns once each kind of write has succeeded a few more times.
func (l *counterLedger) awaitSteps(f *fixture) {
	steps := func() map[string]int {
		l.mu.Lock()
		defer l.mu.Unlock()
		return maps.Clone(l.steps)
	}
	before := steps()
	for _, kind := range []string{"one", "upsert", "several", "log", "insert", "flight"} {
		f.eventually("writes succeed: "+kind, func() bool { return f.t.Failed() || steps()[kind] >= before[kind]+3 })
	}
	require.False(f.t, f.t.Failed())
}

func (l *counterLedger) checkCounter(t *testing.T, name string, n int64) {
	t.Logf("counter %s is %d, after %d acknowledged increments and %d unknown ones", name, n, l.added[name], l.maybeAdded[name])
	require.GreaterOrEqual(t, n, l.added[name], name)
	require.LessOrEqual(t, n, l.added[name]+l.maybeAdded[name], name)
	returned := slices.Sorted(slices.Values(l.returned[name]))
	require.Equal(t, returned, slices.Compact(slices.Clone(returned)), "two increments of %s returned the same value", name)
}

func (l *counterLedger) checkWinners(t *testing.T, stored map[int64]int64) {
	t.Logf("%d keys; %d inserts were refused", len(stored), l.refused)
	require.Positive(t, l.refused)
	for key, winners := range l.winners {
		require.Contains(t, stored, key)
		require.Equal(t, []int64{stored[key]}, winners, "the winners of key %d", key)
	}
	for key, client := range stored {
		require.Contains(t, slices.Concat(l.winners[key], l.maybeWinners[key]), client, "key %d is of a refused statement", key)
	}
}

func TestCountersAndUniqueKeysFitTheAcknowledgedStatementsUnderKillsWritersAndRebuilds(t *testing.T) {
	random := rand.New(rand.NewPCG(sweep.Seed(t), 0))
	args := append([]string{"--sql-python", install.Path("venv", "bin", "python")}, quickTimeouts...)
	f := prepare(t, Options{Store: true, Postgres: true, Args: args}).startAll()
	f.must(f.AwaitHealthy(f.ctx))
	client, err := tableclient.Dial(f.Nodes[0].FlightAddr() + "," + f.Nodes[1].FlightAddr() + "," + f.Nodes[2].FlightAddr())
	f.must(err)
	defer func() { _ = client.Close() }()
	f.tables(f.Nodes, "table", "create", "counters", "--schema=id int64, n int64, writes int64", "--primary-key=id", "--aggregate=writes=sum", "--buckets=4")
	f.tables(f.Nodes, "table", "create", "winners", "--schema=id int64, client int64", "--primary-key=id", "--buckets=4")
	f.tables(f.Nodes, "sql", fmt.Sprintf("insert into counters select range, 0, 0 from range(%d)", counterCount))
	f.tables(f.Nodes, "table", "create", "tally", "--schema=part int64, n int64", "--partition-by=part")
	f.tables(f.Nodes, "sql", "insert into tally values (0, 0)")

	l := &counterLedger{
		added: map[string]int64{}, maybeAdded: map[string]int64{}, returned: map[string][]int64{},
		winners: map[int64][]int64{}, maybeWinners: map[int64][]int64{}, steps: map[string]int{},
	}
	var load sync.WaitGroup
	ctx, stop := context.WithCancel(f.ctx)
	defer load.Wait()
	defer stop()
	for id := range int64(counterClients + 1) { // the last one changes the log
		c := &counterClient{id: id, f: f, ledger: l, random: rand.New(rand.NewPCG(random.Uint64(), 0))}
		load.Go(func() { c.run(ctx) })
	}
	var writes [counterCount]int64
	load.Go(func() {
		var err error
		writes, err = l.writeOverFlight(ctx, f, client)
		assert.NoError(t, err)
	})
	var appended []int64
	load.Go(func() {
		var err error
		appended, err = appendOverFlight(ctx, f, client)
		assert.NoError(t, err)
	})

	for round := range 2 * len(f.Nodes) {
		l.awaitSteps(f)
		var started *protocol.Rebuild
		if round%3 != 2 {
			table := []string{"counters", "winners"}[round%3]
			printed := f.tables(f.Nodes, "table", "rebuild", table, fmt.Sprint("--buckets=", 2+random.IntN(3)), "--no-wait", "--output=json")
			f.must(json.Unmarshal([]byte(printed), &started))
		}
		time.Sleep(time.Duration(random.IntN(1500)) * time.Millisecond) // chooses the step that the kill interrupts
		killed := f.Nodes[round/2]
		f.must(killed.Kill())
		f.awaitFailover(killed)
		f.must(f.Start(f.ctx, killed))
		if started != nil {
			ended, err := client.AwaitRebuild(f.ctx, started, nil)
			f.must(err)
			require.Equal(t, protocol.RebuildDone, ended.State, "%+v", ended)
		}
		f.must(f.AwaitHealthy(f.ctx))
	}
	l.awaitSteps(f)
	stop()
	load.Wait()

	counters := readRows[struct{ ID, N, Writes int64 }](f, "counters")
	require.Len(t, counters, counterCount)
	for _, row := range counters {
		l.checkCounter(t, fmt.Sprint(row.ID), row.N)
		require.Equal(t, writes[row.ID], row.Writes, "the writes over Flight to counter %d", row.ID)
	}
	var tally, moved []int64
	for _, row := range readRows[struct{ Part, N int64 }](f, "tally") {
		if row.Part == 0 {
			tally = append(tally, row.N)
		} else {
			moved = append(moved, row.N)
		}
	}
	require.Len(t, tally, 1)
	l.checkCounter(t, "tally", tally[0])
	require.ElementsMatch(t, appended, moved)
	stored := map[int64]int64{}
	for _, row := range readRows[struct{ ID, Client int64 }](f, "winners") {
		stored[row.ID] = row.Client
	}
	l.checkWinners(t, stored)
}
