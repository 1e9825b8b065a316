package sqlpool

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

type fixture struct {
	*Pool
	t     *testing.T
	conns chan net.Conn
}

func newFixture(t *testing.T, o Options) fixture {
	if o.Python == "" {
		o.Python = os.Args[0]
	}
	o.Log = slog.New(slog.DiscardHandler)
	f := fixture{Pool: New(o), t: t, conns: make(chan net.Conn, 100)}
	go func() {
		for {
			conn, err := f.Listener().Accept()
			if err != nil {
				return
			}
			f.conns <- conn
			_, _ = conn.Write([]byte{0}) // the worker may have been killed
		}
	}()
	t.Cleanup(func() {
		f.Close()
		require.NoError(t, f.Listener().Close())
	})
	return f
}

// onText is an output that passes on the first value of each batch.
type onText func(string) error

func (onText) Begin(*arrow.Schema) error           { return nil }
func (f onText) Send(rows arrow.RecordBatch) error { return f(rows.Column(0).ValueStr(0)) }

func (f fixture) as(user string) context.Context {
	return auth.NewContext(f.t.Context(), &auth.Session{Principal: auth.User(user)})
}

func (f fixture) try(user, query string) (text string, err error) {
	err = f.Run(f.as(user), Statement{Query: query}, onText(func(got string) error {
		text = got
		return nil
	}))
	return text, err
}

func (f fixture) ask(user, query string) string {
	text, err := f.try(user, query)
	require.NoError(f.t, err)
	return text
}

// hang starts a statement that never ends, and returns the id of its process.
func (f fixture) hang(ctx context.Context) (pid string, ended <-chan error) {
	pids := make(chan string)
	result := make(chan error, 1)
	go func() {
		result <- f.Run(ctx, Statement{Query: "hang"}, onText(func(pid string) error {
			pids <- pid
			return nil
		}))
	}()
	return <-pids, result
}

func (f fixture) eventually(holds func() bool) {
	f.t.Helper()
	require.Eventually(f.t, holds, time.Minute, time.Millisecond)
}

func TestAWorkerServesOneUserAndTheOldestMakesRoom(t *testing.T) {
	f := newFixture(t, Options{Workers: 2})
	alice := f.ask("alice", "pid")
	bob := f.ask("bob", "pid")
	require.NotEqual(t, alice, bob)
	require.Equal(t, alice, f.ask("alice", "pid"))
	require.NotContains(t, []string{alice, bob}, f.ask("carol", "pid"))
	require.NoDirExists(t, "/proc/"+bob)
	require.Equal(t, alice, f.ask("alice", "pid"))
	require.Equal(t, Stats{Idle: 2, Started: 3}, f.Stats())
}

func TestAWorkerHasNoEnvironmentALowPriorityAndNoSocketLeftToOpen(t *testing.T) {
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	f := newFixture(t, Options{})
	require.Equal(t, strings.Join(environment, " "), f.ask("alice", "environment"))
	require.NoDirExists(t, filepath.Dir(f.ask("alice", "socket")))
	pid := f.ask("alice", "pid")
	threads, err := os.ReadDir("/proc/" + pid + "/task")
	require.NoError(t, err)
	for _, thread := range threads {
		id, err := strconv.Atoi(thread.Name())
		require.NoError(t, err)
		inverted, err := syscall.Getpriority(syscall.PRIO_PROCESS, id)
		require.NoError(t, err)
		require.GreaterOrEqual(t, 20-inverted, niceness)
	}
	score, err := os.ReadFile("/proc/" + pid + "/oom_score_adj")
	require.NoError(t, err)
	require.Equal(t, "1000\n", string(score))
}

func TestAWorkersConnectionActsForTheCallerOnlyDuringItsStatement(t *testing.T) {
	f := newFixture(t, Options{})
	f.ask("alice", "pid")
	conn := <-f.conns
	caller := conn.RemoteAddr().(auth.Delegate).Caller
	require.Nil(t, caller())
	ctx := f.as("alice")
	var during context.Context
	require.NoError(t, f.Run(ctx, Statement{Query: "pid"}, onText(func(string) error {
		during = caller()
		return during.Err()
	})))
	require.Same(t, auth.FromContext(ctx), auth.FromContext(during))
	require.Error(t, during.Err())
	require.Nil(t, caller())

	require.NoError(t, conn.Close())
	f.eventually(func() bool { return f.Stats().Idle == 0 })
}

func TestAWorkerIsKilledWhenItsCallerGoesAndTheNextStatementWaitsForThat(t *testing.T) {
	f := newFixture(t, Options{Workers: 1})
	ctx, cancel := context.WithCancel(f.as("alice"))
	defer cancel()
	pid, ended := f.hang(ctx)
	next := make(chan error, 1)
	go func() {
		_, err := f.try("bob", "pid")
		next <- err
	}()
	f.eventually(func() bool { return f.Stats().Waiting == 1 })
	cancel()
	require.ErrorIs(t, <-ended, context.Canceled)
	require.NoDirExists(t, "/proc/"+pid)
	require.NoError(t, <-next)
}

func TestAWorkerWhoseCallerGoesDuringItsStartServesTheNextStatement(t *testing.T) {
	slow := filepath.Join(t.TempDir(), "python")
	script := "#!/bin/sh\necho start >>$0.starts\nuntil [ -e $0.go ]; do sleep 0.01; done\nexec '" + os.Args[0] + "' -c\n"
	require.NoError(t, os.WriteFile(slow, []byte(script), 0o755))
	starts := func() int {
		lines, _ := os.ReadFile(slow + ".starts") // missing before the first
		return strings.Count(string(lines), "start")
	}
	f := newFixture(t, Options{Python: slow, Workers: 1})
	ctx, cancel := context.WithCancel(f.as("alice"))
	ended := make(chan error)
	go func() { ended <- f.Run(ctx, Statement{Query: "pid"}, nil) }()
	f.eventually(func() bool { return starts() == 1 })
	cancel()
	require.ErrorIs(t, <-ended, context.Canceled)

	require.NoError(t, os.WriteFile(slow+".go", nil, 0o644))
	f.ask("alice", "pid")
	require.Equal(t, 1, starts())
	require.Equal(t, Stats{Idle: 1, Started: 1}, f.Stats())
}

func TestOnlyAStatementThatReadsNoTableGetsAWorkerWhileAllAreBusy(t *testing.T) {
	f := newFixture(t, Options{Workers: 1})
	f.hang(f.as("alice"))
	go func() { _, _ = f.try("bob", "pid") }() // which waits until the pool is closed
	f.eventually(func() bool { return f.Stats().Waiting == 1 })
	for _, user := range []string{"alice", "bob", "bob"} {
		require.NoError(t, f.Run(f.as(user), Statement{Query: "pid", ReadsNoTable: true}, onText(func(string) error { return nil })))
	}
	require.Equal(t, Stats{Busy: 1, Idle: 1, Waiting: 1, Started: 3}, f.Stats())
}

func TestAWorkerIsKilledWhenItsOutputFails(t *testing.T) {
	f := newFixture(t, Options{})
	pid := f.ask("alice", "pid")
	enough := errors.New("enough rows")
	require.Same(t, enough, f.Run(f.as("alice"), Statement{Query: "hang"}, onText(func(string) error { return enough })))
	require.NoDirExists(t, "/proc/"+pid)
}

func TestTheTimeLimitFreesTheSlotOfACallerThatReadsNothing(t *testing.T) {
	outcome := make(chan string, 2)
	f := newFixture(t, Options{Finished: func(name string, _ time.Duration) { outcome <- name }})
	pid := f.ask("alice", "pid")
	require.Equal(t, "ok", <-outcome)
	f.o.Timeout = 50 * time.Millisecond
	err := f.Run(f.as("alice"), Statement{Query: "hang"}, onText(func(string) error {
		f.eventually(func() bool { return f.Stats().Busy == 0 })
		return nil
	}))
	require.ErrorContains(t, err, "sql-timeout")
	require.Equal(t, "timeout", <-outcome)
	require.NoDirExists(t, "/proc/"+pid)
}

func TestAWorkerThatGrowsBeyondItsMemoryIsKilled(t *testing.T) {
	f := newFixture(t, Options{Memory: 64 << 20})
	pid := f.ask("alice", "pid")
	_, err := f.try("alice", "grow")
	require.ErrorContains(t, err, "more memory than 64MiB")
	require.Equal(t, tableservice.Exhausted, tableservice.KindOf(err))
	require.NoDirExists(t, "/proc/"+pid)
}

func TestClosingEndsStatementsAndWorkers(t *testing.T) {
	f := newFixture(t, Options{})
	idle := f.ask("bob", "pid")
	busy, ended := f.hang(f.as("alice"))
	f.Close()
	require.NoDirExists(t, "/proc/"+idle)
	require.NoDirExists(t, "/proc/"+busy)
	require.ErrorIs(t, <-ended, tableservice.ErrShutdown)
	_, err := f.try("bob", "pid")
	require.ErrorIs(t, err, tableservice.ErrShutdown)
}

func TestErrorsOfStatementsKeepTheirKindAndTheWorker(t *testing.T) {
	f := newFixture(t, Options{})
	for name, kind := range map[string]tableservice.Kind{
		"InvalidError": tableservice.Invalid, "PermissionDeniedError": tableservice.Denied, "MemoryError": tableservice.Exhausted,
	} {
		_, err := f.try("alice", name)
		require.Equal(t, kind, tableservice.KindOf(err), name)
	}
	d, err := f.Describe(f.as("alice"), Statement{Query: "schemas"})
	require.NoError(t, err)
	require.True(t, textSchema.Equal(d.Result))
	require.Zero(t, d.Parameters.NumFields())
	require.EqualValues(t, 1, f.Stats().Started)
}

func TestABrokenWorkerFailsOnlyItsStatement(t *testing.T) {
	f := newFixture(t, Options{Workers: 1})
	for query, want := range map[string]string{
		"crash": "(exit status 3) last words", "garbage": "not an encapsulated", "rows first": "unexpected", "nothing": "unexpected", "huge": "the limit is",
	} {
		_, err := f.try("alice", query)
		require.ErrorContains(t, err, want, query)
		f.ask("alice", "pid")
	}
}

func TestAPythonThatIsKilledWhileItStartsIsNotCalledUnfit(t *testing.T) {
	dying := filepath.Join(t.TempDir(), "python")
	require.NoError(t, os.WriteFile(dying, []byte("#!/bin/sh\nkill -9 $$\n"), 0o755))
	_, err := newFixture(t, Options{Python: dying}).try("alice", "pid")
	require.ErrorIs(t, err, errKilledAtStart)

	t.Setenv("FAKE_PROBE", `{"minor": 14, "executable": "`+dying+`"}`)
	_, err = newFixture(t, Options{}).try("alice", "pid")
	require.ErrorIs(t, err, errKilledAtStart)
}

func TestAnUnfitPythonIsNamedWithThePipLineUntilItIsRepaired(t *testing.T) {
	_, err := newFixture(t, Options{Python: "/absent/python"}).try("alice", "pid")
	require.ErrorContains(t, err, "/absent/python is not installed. Run `/absent/python -m pip install --upgrade duckdb pyarrow fsspec`")

	f := newFixture(t, Options{Workers: 1})
	for answer, want := range map[string]string{
		`{"minor": 9}`: "is Python 3.9", `{"minor": 14, "missing": ["duckdb"]}`: "lacks duckdb", "hello": "is not Python",
		`{"minor": 14, "executable": "/absent"}`: "no such file", `{"minor": 14, "executable": "/bin/false"}`: "failed",
	} {
		t.Setenv("FAKE_PROBE", answer)
		_, err := f.try("alice", "pid")
		require.ErrorAs(t, err, new(*StartError))
		require.ErrorContains(t, err, want)
	}
	t.Setenv("FAKE_PROBE", "")
	f.ask("alice", "pid")
}

func TestWarningsOfAWorkerReachItsCaller(t *testing.T) {
	f := newFixture(t, Options{})
	ctx, warnings := warning.Collect(f.as("alice"))
	require.NoError(t, f.Run(ctx, Statement{Query: "warn"}, onText(func(string) error { return nil })))
	require.Equal(t, []string{"before", "after"}, warnings.Take())
	require.Equal(t, "rows", f.ask("alice", "warn"), "a caller need not collect them")
}

func TestRetiredWorkersEndOnceTheyAreIdleUnlessTheyRanOnlyViews(t *testing.T) {
	f := newFixture(t, Options{})
	pidFor := func(user string, s Statement, meanwhile func()) (pid string) {
		require.NoError(t, f.Run(f.as(user), s, onText(func(got string) error {
			pid = got
			meanwhile()
			return nil
		})))
		return pid
	}
	task := Statement{Query: "pid", View: []byte("{}")}
	ofViews := pidFor("views", task, func() {})
	idle := f.ask("ann", "pid")
	busy := pidFor("bob", Statement{Query: "pid"}, func() {
		f.RetireWorkers()
		require.NoDirExists(t, "/proc/"+idle)
	})
	require.NoDirExists(t, "/proc/"+busy)
	require.Equal(t, ofViews, pidFor("views", task, func() {}))
	next := f.ask("ann", "pid")
	require.Equal(t, next, f.ask("ann", "pid"))
}
