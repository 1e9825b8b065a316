package cluster

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/testing/sweep"
)

const (
	// soakRetention is the retention of everything that has one, and the row TTL.
	soakRetention = 15 * time.Second
	// soakPace is the least duration of a round, so that a fast machine has no more live rows than a slow one.
	soakPace = 5 * time.Second
	// soakPatience ends a round that is stuck.
	soakPatience = 6 * time.Minute
)

// The background work takes seconds instead of minutes. A killed node is noticed without its session timeout, which is long so that a
// busy machine causes no failover.
var soakSettings = []string{
	"--upload.interval=2s", "--compact.interval=6s", "--compact.minor_interval=4s", "--compact.major_interval=10s",
	"--gc.interval=1s", "--gc.grace=10s", "--lake.snapshot_retention=5s", "--writer.ttl=30s", "--log.retention.check.interval.ms=1s",
	"--broker.session.timeout.ms=10s", "--leader.imbalance.check.interval.seconds=2", "--log-level=warn",
}

// soak is a cluster that is used as the manual describes it. Each round does the same work.
type soak struct {
	*fixture
	lakes *linePeer
	// mayFail is set while a node is killed and started again. At any other time, a failed statement fails the test.
	mayFail              atomic.Bool
	statements, failures atomic.Int64
}

// soakWorkload owns some tables, and knows their rows.
type soakWorkload interface {
	// write runs beside the other workloads and a kill.
	write(ctx context.Context, round int) error
	// addColumn adds a column with a default, before a round.
	addColumn(round int)
	// check compares the tables, lakes and views with what was written.
	check(ctx context.Context, round int)
	// expiring names the tables and views that become empty without writes.
	expiring() []string
}

// SOAK_ROUNDS sets the number of rounds. The first fifth gives the early levels. Then every third round kills a node, except in the last
// third, since a restart would hide a leak of the process.
func TestRowsStayRightAndResourcesLevelOverManyRetentionsAndKills(t *testing.T) {
	rounds, err := strconv.Atoi(cmp.Or(os.Getenv("SOAK_ROUNDS"), "40"))
	require.NoError(t, err, "SOAK_ROUNDS")
	require.GreaterOrEqual(t, rounds, 5, "SOAK_ROUNDS")
	window := rounds / 5
	random := rand.New(rand.NewPCG(sweep.Seed(t), 1))

	args := append([]string{"--sql-python", install.Path("venv", "bin", "python")}, soakSettings...)
	s := &soak{fixture: prepare(t, Options{Store: true, Postgres: true, Args: args}).startAll()}
	s.ctx = t.Context() // each round has a deadline of its own
	s.lakes = s.startPeer(install.LakePython("lake/rows.py", s.Store.Addr()))
	workloads := []soakWorkload{s.newEvents(), s.newOrders(), s.newAccounts(), s.newSessions(), s.newReports()}
	gauges := s.newGauges()

	var early soakLevels
	var cpu []time.Duration
	kills := 0
	for round := range rounds {
		if round == rounds/2 {
			for _, w := range workloads {
				w.addColumn(round)
			}
		}
		var victim *Node
		if round >= window && round < rounds-rounds/3 && (round-window)%3 == 0 {
			victim = s.Nodes[kills%len(s.Nodes)]
			kills++
		}
		began, cpuBefore := time.Now(), s.nodesCPU()
		s.round(workloads, round, victim, time.Duration(random.Int64N(int64(2*time.Second))))
		time.Sleep(soakPace - time.Since(began))
		if victim != nil {
			t.Logf("round %d, %.0f s, node %d killed: %v", round, time.Since(began).Seconds(), victim.ID, gauges.read())
			continue
		}
		cpu = append(cpu, s.nodesCPU()-cpuBefore)
		t.Logf("round %d, %.0f s, %.1f s of CPU: %v", round, time.Since(began).Seconds(), cpu[len(cpu)-1].Seconds(), gauges.read())
		if round == window-1 {
			s.awaitExpiry(workloads)
			early = gauges.lowest()
			t.Logf("at rest, early: %v", early)
		}
	}
	t.Logf("%d rounds, %d kills, %d records, %d statements, %d failures during kills",
		rounds, kills, rounds*eventsPerRound, s.statements.Load(), s.failures.Load())

	s.awaitExpiry(workloads)
	gauges.awaitReturn(early, kills)
	earlyCPU, lateCPU := medianDuration(cpu[:window]), medianDuration(cpu[len(cpu)-window:])
	t.Logf("CPU of a round: %.1f s early, %.1f s late", earlyCPU.Seconds(), lateCPU.Seconds())
	assert.Less(t, lateCPU, 2*earlyCPU, "the CPU of a round")
	for _, w := range workloads {
		w.check(s.ctx, rounds-1)
	}
	s.cli("", "jobs", "--problems")
	t.Log(s.cli("", "check", "--deep", "--store", s.StoreURL, "--meta-url", s.MetaURL))
	for _, n := range s.Nodes {
		s.inspectLog(n)
	}
}

// round lets all workloads write at once, kills the victim after the delay unless it is nil, and checks the rows.
func (s *soak) round(workloads []soakWorkload, round int, victim *Node, delay time.Duration) {
	ctx, cancel := context.WithTimeout(s.ctx, soakPatience)
	var writers sync.WaitGroup
	defer writers.Wait()
	defer cancel()
	s.mayFail.Store(victim != nil)
	errs := make([]error, len(workloads))
	for i, w := range workloads {
		writers.Go(func() { errs[i] = w.write(ctx, round) })
	}
	if victim != nil {
		time.Sleep(delay) // chooses the steps that the kill interrupts
		s.must(victim.Kill())
		s.inspectLog(victim)
		s.awaitFailover(victim)
		s.must(s.Start(ctx, victim))
	}
	writers.Wait()
	require.NoError(s.t, errors.Join(errs...), "round %d", round)
	s.mayFail.Store(false)
	for _, w := range workloads {
		w.check(ctx, round)
	}
}

func (s *soak) inspectLog(n *Node) {
	assert.NotContains(s.t, n.Output(), "panic", "node %d", n.ID)
	for line := range strings.Lines(n.Output()) {
		if strings.Contains(line, "level=WARN") || strings.Contains(line, "level=ERROR") {
			s.t.Logf("node %d: %.400s", n.ID, strings.TrimSpace(line))
		}
	}
}

// awaitExpiry waits until retention and row TTLs have removed every row that they apply to.
func (s *soak) awaitExpiry(workloads []soakWorkload) {
	time.Sleep(soakRetention)
	for _, w := range workloads {
		for _, table := range w.expiring() {
			for deadline := time.Now().Add(soakPatience); ; time.Sleep(time.Second) {
				counts, err := soakQuery(s.ctx, s, "select count(*) from "+table, pgx.RowTo[int64])
				s.must(err)
				if counts[0] == 0 {
					break
				}
				require.True(s.t, time.Now().Before(deadline), "%d rows of %s do not expire", counts[0], table)
			}
		}
	}
}

// mayHaveExpired allows for the difference between this clock and the one on which the nodes agree.
func mayHaveExpired(written time.Time) bool { return time.Since(written) > soakRetention-2*time.Second }

func (s *soak) anyNode() *Node { return s.Nodes[rand.N(len(s.Nodes))] }

// session calls use with a new connection to any node.
func (s *soak) session(ctx context.Context, use func(*pgx.Conn) error) error {
	conn, err := pgx.Connect(ctx, "postgres://any@"+s.anyNode().PostgresAddr+"/tidemark?sslmode=disable")
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(ctx) }() // it may be broken
	return use(conn)
}

// tolerate returns nil after a failure that a kill explains.
func (s *soak) tolerate(ctx context.Context, what string, err error) error {
	if !s.mayFail.Load() || ctx.Err() != nil {
		return fmt.Errorf("%.200s: %w", what, err)
	}
	if _, isDown := errors.AsType[*pgconn.ConnectError](err); !isDown {
		s.failures.Add(1)
		s.t.Logf("%.60s: %v", what, err)
	}
	time.Sleep(200 * time.Millisecond)
	return nil
}

// repeat calls use until it succeeds, or fails without a kill.
func (s *soak) repeat(ctx context.Context, what string, use func(*pgx.Conn) error) error {
	for {
		err := s.session(ctx, use)
		if err == nil {
			return nil
		}
		if err := s.tolerate(ctx, what, err); err != nil {
			return err
		}
	}
}

// send runs statements in one session, up to the first that fails.
func (s *soak) send(ctx context.Context, conn *pgx.Conn, statements []string) error {
	for _, statement := range statements {
		if _, err := conn.Exec(ctx, statement); err != nil {
			return fmt.Errorf("at %.40q: %w", statement, err)
		}
		s.statements.Add(1)
	}
	return nil
}

// execute runs statements that can be repeated from the first, wherever they were interrupted.
func (s *soak) execute(ctx context.Context, statements ...string) error {
	return s.repeat(ctx, statements[0], func(conn *pgx.Conn) error { return s.send(ctx, conn, statements) })
}

func soakQuery[T any](ctx context.Context, s *soak, query string, scan pgx.RowToFunc[T]) (result []T, _ error) {
	err := s.repeat(ctx, query, func(conn *pgx.Conn) error {
		rows, err := conn.Query(ctx, query)
		if err != nil {
			return err
		}
		result, err = pgx.CollectRows(rows, scan)
		return err
	})
	return result, err
}

type soakTotal struct {
	Group      string
	Count, Sum int64
}

// soakTotals has the rows of a view by their groups.
type soakTotals map[string]soakTotal

func (t soakTotals) add(group string, n int64) {
	t[group] = soakTotal{Group: group, Count: t[group].Count + 1, Sum: t[group].Sum + n}
}

func (s *soak) readTotals(ctx context.Context, query string) soakTotals {
	rows, err := soakQuery(ctx, s, query, pgx.RowToStructByPos[soakTotal])
	s.must(err)
	totals := soakTotals{}
	for _, row := range rows {
		require.NotContains(s.t, totals, row.Group, query)
		totals[row.Group] = row
	}
	return totals
}

// soakLake reads a lake with PyIceberg. As the manual says, a load that is late and a read of deleted files are repeated.
func soakLake[T any](ctx context.Context, s *soak, table string, columns ...string) []T {
	for {
		line, err := s.lakes.ask(ctx, strings.Join(append([]string{s.anyNode().HTTPAddr(), table}, columns...), " "))
		require.NoError(s.t, err, "the lake of %s", table)
		var answer struct {
			Rows  []T
			Error string
		}
		s.must(json.Unmarshal([]byte(line), &answer))
		if answer.Error == "" {
			return answer.Rows
		}
		s.t.Logf("the lake of %s: %s", table, answer.Error)
		time.Sleep(time.Second)
	}
}

// createView also gives the view's changelog a retention, which it has by default only if the view follows one.
func (s *soak) createView(name, options, query string) {
	s.must(s.execute(s.ctx, fmt.Sprintf("create materialized view %s %s as %s", name, options, query)))
	s.tables(s.Nodes, "table", "alter", name, "--retention", soakRetention.String())
}

// linePeer is a program that answers each line of its input with one line.
type linePeer struct {
	command *exec.Cmd
	in      io.Writer
	out     *bufio.Reader
}

func (f *fixture) startPeer(command *exec.Cmd) *linePeer {
	in, inErr := command.StdinPipe()
	out, outErr := command.StdoutPipe()
	f.must(errors.Join(inErr, outErr))
	command.Stderr = f.t.Output()
	f.must(command.Start())
	f.t.Cleanup(func() {
		_ = command.Process.Kill() // it may have ended
		_ = command.Wait()         // which reports the kill
	})
	return &linePeer{command: command, in: in, out: bufio.NewReader(out)}
}

// ask kills the program if ctx ends first.
func (p *linePeer) ask(ctx context.Context, line string) (string, error) {
	defer context.AfterFunc(ctx, func() { _ = p.command.Process.Kill() })()
	if _, err := fmt.Fprintln(p.in, line); err != nil {
		return "", errors.Join(err, ctx.Err())
	}
	answer, err := p.out.ReadString('\n')
	if err != nil {
		return "", errors.Join(err, ctx.Err())
	}
	return strings.TrimSuffix(answer, "\n"), nil
}
