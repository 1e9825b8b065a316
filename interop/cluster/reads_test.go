package cluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/etcd"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// The load is paced, since faults take their time whatever it is.
const (
	writePace  = 40 * time.Millisecond
	lookupPace = 50 * time.Millisecond
	readPace   = 300 * time.Millisecond
)

// readLoad writes to three tables, reads them on every node in every way, and keeps the history.
type readLoad struct {
	*fixture
	history *history
	meta    *meta.Log
	writes  atomic.Int64 // acknowledged by all their tables
	readers []string
	errors  sync.Map // the last of each reader
	// stop lets the writer finish its write, so that the history has no write of unknown outcome.
	stop func()
}

var cacheHits = regexp.MustCompile(`(?m)^tidemark_sql_cache_hits_total .*$`)

func randomKey() int64 { return rand.Int64N(registerKeys) }

func startReadLoad(t *testing.T, binary string) *readLoad {
	python := install.Path("venv", "bin", "python")
	args := append([]string{"--store", "file://" + t.TempDir(), "--store.shared", "--sql-python", python, "--sql-workers=1"}, quickTimeouts...)
	l := &readLoad{fixture: prepare(t, Options{Binary: binary, Proxied: true, Postgres: true, Args: args}).startAll(), history: newHistory()}
	l.openMeta()
	client, err := tableclient.Dial(strings.Join([]string{l.Nodes[0].FlightAddr(), l.Nodes[1].FlightAddr(), l.Nodes[2].FlightAddr()}, ","))
	l.must(err)
	t.Cleanup(func() { _ = client.Close() })
	schema := int64Rows([]string{"k", "part", "v"}, 0, 0, 0).Schema()
	_, err = client.CreateTable(l.ctx, "keyed", schema, protocol.Options{Buckets: 3, PrimaryKey: []string{"k", "part"}, BucketKey: []string{"k"}})
	l.must(err)
	_, err = client.CreateTable(l.ctx, "quiet", schema, protocol.Options{Buckets: 3, PrimaryKey: []string{"v"}})
	l.must(err)
	log, err := client.CreateTable(l.ctx, "log", schema, protocol.Options{Buckets: 3, BucketKey: []string{"v"}})
	l.must(err)

	running, end := context.WithCancel(l.ctx)
	var all sync.WaitGroup
	l.stop = func() {
		end()
		all.Wait()
	}
	t.Cleanup(l.stop)
	all.Go(func() { assert.NoError(t, l.write(running, client)) })
	for _, n := range l.Nodes {
		for kind, read := range l.newNodeReader(n, log).reads() {
			name := fmt.Sprintf("%s at node %d", kind, n.ID)
			l.readers = append(l.readers, name)
			all.Go(func() { l.read(running, name, read) })
		}
	}
	l.recovered("start")
	return l
}

func (l *readLoad) openMeta() {
	config, err := etcd.ParseURL(l.MetaURL, etcd.Credentials{})
	l.must(err)
	backend, err := etcd.Open(l.ctx, config)
	l.must(err)
	l.t.Cleanup(func() { _ = backend.Close() })
	l.meta, err = meta.Open(l.ctx, backend, meta.Options{})
	l.must(err)
	l.t.Cleanup(func() { _ = l.meta.Close() })
}

// write raises each key in turn, and appends a row to the log, until running ends. The client retries, so a write that it stored
// twice would show in the counts.
func (l *readLoad) write(running context.Context, client *tableclient.Client) error {
	var appended protocol.RoutedRows
	keyed, err := client.NewWriter(l.ctx, "keyed", tableclient.WriterOptions{})
	if err != nil {
		return err
	}
	log, err := client.NewWriter(l.ctx, "log", tableclient.WriterOptions{OnAck: func(ack protocol.RoutedRows) { appended = ack }})
	if err != nil {
		return err
	}
	quiet, err := client.NewWriter(l.ctx, "quiet", tableclient.WriterOptions{})
	if err != nil {
		return err
	}
	for pace := time.Tick(writePace); running.Err() == nil; <-pace {
		n := l.writes.Load() + 1
		store := func(w *tableclient.Writer) error {
			if err := w.Write(int64Rows([]string{"k", "part", "v"}, n%registerKeys, 0, n)); err != nil {
				return err
			}
			return w.Flush()
		}
		called := time.Now()
		if err := store(keyed); err != nil {
			return err
		}
		l.history.add("", called, map[string]int64{keyRegister(n % registerKeys): n})
		called = time.Now()
		if err := store(log); err != nil {
			return err
		}
		l.history.add("", called, map[string]int64{logRows: n, endRegister(appended.Bucket): appended.LastOffset + 1})
		if n%(2*registerKeys) == 0 { // once in each call of progress
			called = time.Now()
			if err := store(quiet); err != nil {
				return err
			}
			l.history.add("", called, map[string]int64{quietValue: n})
		}
		l.writes.Store(n)
	}
	return nil
}

func (l *readLoad) read(running context.Context, name string, read registerRead) {
	interval := readPace
	if strings.Contains(name, "lookup") || strings.HasPrefix(name, cachedQuery) {
		interval = lookupPace
	}
	for pace := time.Tick(interval); running.Err() == nil; <-pace {
		ctx, cancel := context.WithTimeout(running, 20*time.Second)
		called := time.Now()
		values, err := read(ctx)
		cancel()
		if err == nil {
			l.history.add(name, called, values)
			continue
		}
		l.errors.Store(name, err)
		if strings.Contains(err.Error(), "use of closed network connection") && running.Err() == nil {
			l.t.Errorf("%s: the error does not say what happened: %v", name, err)
		}
	}
}

// progress waits until every key was written twice more.
func (l *readLoad) progress() {
	l.t.Helper()
	want := l.writes.Load() + 2*registerKeys
	l.eventually("writes are acknowledged", func() bool { return l.writes.Load() >= want })
}

// recovered waits until the cluster is whole, every reader has answers again, and every node gives some from its cache.
func (l *readLoad) recovered(from string) {
	l.t.Helper()
	l.must(l.AwaitHealthy(l.ctx))
	l.progress()
	before := l.history.answerCounts()
	require.EventuallyWithT(l.t, func(c *assert.CollectT) {
		now := l.history.answerCounts()
		for _, name := range l.readers {
			last, _ := l.errors.Load(name)
			assert.Greater(c, now[name], before[name], "%s: %v", name, last)
		}
	}, time.Minute, 100*time.Millisecond)
	for _, n := range l.Nodes {
		hits := cacheHits.FindString(l.metrics(n))
		l.eventually("a query is answered from the cache", func() bool { return cacheHits.FindString(l.metrics(n)) != hits })
	}
	l.t.Logf("%s: %s", time.Now().Format("15:04:05.0"), from)
}

// suspect does to a living node what the others do when its port refuses connections.
func (l *readLoad) suspect(n *Node) {
	live, err := l.meta.Live(l.ctx)
	l.must(err)
	if process, held := live[n.ID]; held {
		_, err = l.meta.Revoke(l.ctx, process)
		l.must(err)
	}
	b, _ := l.meta.View().Broker(n.ID)
	_, err = l.meta.Propose(l.ctx, meta.SetBrokerState{Node: n.ID, Epoch: b.Epoch, State: meta.BrokerFenced})
	l.must(err)
}

// runFaults has each node in turn lose its buckets while it holds their rows. Twelve rounds give each fault to each node.
func (l *readLoad) runFaults(rounds int) {
	faults := []struct {
		name  string
		cause func(*Node)
	}{
		{"freeze", func(n *Node) {
			l.must(syscall.Kill(n.PID(), syscall.SIGSTOP))
			l.awaitFailover(n)
			l.progress()
			n.Etcd.Cut("") // so that reads win the race with the news
			l.must(syscall.Kill(n.PID(), syscall.SIGCONT))
		}},
		{"wrong suspicion that the node does not learn of", func(n *Node) {
			n.Etcd.Cut("")
			l.suspect(n)
			l.awaitFailover(n)
		}},
		{"cut from etcd and the other nodes", func(n *Node) {
			n.Etcd.Cut("")
			n.Listener.Cut("")
			n.Flight.Cut("")
			l.awaitFailover(n)
		}},
		{"wrong suspicion", l.suspect},
	}
	for round := range rounds {
		fault, n := faults[round%len(faults)], l.Nodes[round%len(l.Nodes)]
		fault.cause(n)
		l.progress()
		l.heal()
		l.recovered(fmt.Sprintf("%s of node %d", fault.name, n.ID))
	}
	l.stop()
}

func TestReadsOnEveryNodeAreLinearizableThroughFreezesCutsAndWrongSuspicions(t *testing.T) {
	l := startReadLoad(t, "")
	l.runFaults(12)
	require.Empty(t, l.history.violations())
}

func TestReadsAreNotLinearizableWithoutTheReadLease(t *testing.T) {
	l := startReadLoad(t, buildChanged(t, "internal/meta/readlease/lease.go", "l == nil || l.isHeld()", "l == nil || l.isHeld() || true"))
	l.runFaults(3)
	violations := l.history.violations()
	t.Log(strings.Join(violations, "\n"))
	require.NotEmpty(t, violations)
}
