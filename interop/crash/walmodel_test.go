package crash

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/testing/fakes3"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/interop/server"
)

// The rule for a WAL store that fails: everything below the printed END survives, and so does every row that a running process still has.

// walBucket is a WAL store that can be removed, filled and made read-only.
type walBucket struct {
	*fakes3.Server
	mu    sync.Mutex
	keys  map[string]bool
	limit int // of keys; 0 is none
}

func newWALBucket(t *testing.T) *walBucket {
	b := &walBucket{Server: fakes3.New(fakes3.Options{}).Start(t), keys: map[string]bool{}}
	b.Refuse(b.count)
	return b
}

func (b *walBucket) count(r *http.Request) (status int, code string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch key := r.URL.Path; {
	case r.Method == http.MethodDelete:
		delete(b.keys, key)
	case r.Method != http.MethodPut || b.keys[key]:
	case b.limit > 0 && len(b.keys) >= b.limit:
		return http.StatusInsufficientStorage, "StorageFull"
	default:
		b.keys[key] = true
	}
	return 0, ""
}

// fill leaves space for so many more objects. Whatever is deleted afterwards can be used again.
func (b *walBucket) fill(free int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.limit = len(b.keys) + free
}

// walModel is a node under load, and what its clients were told.
type walModel struct {
	*testing.T
	random                         *rand.Rand
	binary, python, dataDir, store string
	wal                            *walBucket
	node                           *server.Server

	mu sync.Mutex
	// acked has how many rows each of [numberedTables] has acknowledged. A row's number is its offset.
	acked map[string]int64
	// archived is how many rows of the table archive were uploaded, or added by APPEND FROM. It is rebuilt and replaced again and again.
	archived int64
	steps    int
	txns     *transactions
}

var numberedTables = []string{"events", "accounts"}

func (m *walModel) try(ctx context.Context, input string, args ...string) (string, error) {
	command := exec.CommandContext(ctx, m.binary, args...)
	command.Env = append(os.Environ(), "TIDEMARK_FLIGHT="+m.node.FlightAddr(), "TIDEMARK_DATA_DIR="+m.dataDir, "TIDEMARK_STORE=file://"+m.store)
	command.Stdin = strings.NewReader(input)
	var problems strings.Builder
	command.Stderr = &problems
	output, err := command.Output()
	if err != nil {
		err = fmt.Errorf("%v: %w: %s%s", args, err, output, &problems)
	}
	return string(output), err
}

// run repeats a command while the node may still be opening its buckets, or catching up.
func (m *walModel) run(input string, args ...string) string {
	m.Helper()
	ctx := limited(m.T)
	for deadline := time.Now().Add(time.Minute); ; {
		output, err := m.try(ctx, input, args...)
		if err == nil || time.Now().After(deadline) {
			require.NoError(m, err, m.node.Output())
			return output
		}
		_ = backoff.Sleep(ctx, time.Second) // the next try reports it
	}
}

func (m *walModel) useNewWALStore() {
	m.wal = newWALBucket(m.T)
	node, err := server.NewTidemark(server.TidemarkOptions{Dir: m.dataDir, Binary: m.binary, Args: []string{
		"--store=file://" + m.store, "--wal-store=" + m.wal.StoreURL(), "--wal.batch_interval=5ms", "--sql-python=" + m.python, "--sql-workers=1",
	}})
	require.NoError(m, err)
	m.Cleanup(func() { require.NoError(m, node.Kill()) })
	m.node = node
}

func numbers(from, to int64) string {
	text := "n\n"
	for n := from; n < to; n++ {
		text += fmt.Sprintln(n)
	}
	return text
}

func (m *walModel) create() {
	require.NoError(m, m.node.Start(limited(m.T)))
	m.run("", "table", "create", "events", "--schema=n int64", "--buckets=1", "--lake", "--lake-freshness=2s", "--log-retention=1s")
	m.run("", "table", "create", "accounts", "--schema=n int64", "--buckets=1", "--primary-key=n", "--retention=3s")
	m.run("", "view", "create", "totals", "select n % 3 as part, count(*) as members, sum(n) as total from accounts group by n % 3", "--wait")
	m.archived = 20
	m.run(numbers(0, m.archived), "write", "archive", "--create", "--buckets=1")
	m.txns = newTransactions(m.T, m.node.Addr())
	require.NoError(m, m.node.Stop(limited(m.T))) // which uploads
	require.NoError(m, m.node.Start(limited(m.T)))
}

// writeNumbers ends at its first failure, whose rows may or may not be stored.
func (m *walModel) writeNumbers(ctx context.Context, table string) {
	for next := m.ackedBy(table); ; next += 3 {
		if _, err := m.try(ctx, numbers(next, next+3), "write", table); err != nil {
			return
		}
		m.mu.Lock()
		m.acked[table] = next + 3
		m.mu.Unlock()
		_ = backoff.Sleep(ctx, 100*time.Millisecond) // the next write fails
	}
}

func (m *walModel) ackedBy(table string) int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.acked[table]
}

// reworkArchive copies the table in each way that gives its original up, and does nothing else that would cause an upload.
func (m *walModel) reworkArchive(ctx context.Context, random *rand.Rand) {
	do := func(input string, args ...string) bool {
		_, err := m.try(ctx, input, args...)
		return err == nil
	}
	for isWell := true; isWell; {
		m.steps++
		other := fmt.Sprint("other", m.steps)
		switch random.IntN(4) {
		case 0:
			isWell = do("", "table", "rebuild", "archive", fmt.Sprint("--buckets=", 2+m.steps))
		case 1:
			isWell = do(numbers(0, m.archived), "write", other, "--create") && do("", "sql", "alter table archive replace with "+other)
		case 2:
			isWell = do(numbers(0, m.archived), "write", other, "--create") && do("", "table", "swap", "archive", other)
		default:
			isWell = do(numbers(m.archived, m.archived+1), "write", other, "--create", "--buckets=1") && do("", "sql", "alter table archive append from "+other)
			if isWell {
				m.archived++
			}
		}
		_ = backoff.Sleep(ctx, time.Duration(random.IntN(1500))*time.Millisecond) // the next step fails
	}
}

func (m *walModel) startLoad() (stop func()) {
	ctx, cancel := context.WithCancel(m.Context())
	var load sync.WaitGroup
	for _, table := range numberedTables {
		load.Go(func() { m.writeNumbers(ctx, table) })
	}
	reworking, transacting := rand.New(rand.NewPCG(m.random.Uint64(), 0)), rand.New(rand.NewPCG(m.random.Uint64(), 0))
	load.Go(func() { m.reworkArchive(ctx, reworking) })
	load.Go(func() { m.txns.run(ctx, m.node.Addr(), transacting) })
	stop = func() {
		cancel()
		load.Wait()
	}
	m.Cleanup(stop)
	return stop
}

func (m *walModel) awaitWrites(rows int64) {
	m.Helper()
	for _, table := range numberedTables {
		wanted := m.ackedBy(table) + rows
		if !assert.Eventually(m, func() bool { return m.ackedBy(table) >= wanted }, roundLimit, 10*time.Millisecond) {
			m.Fatalf("%s takes no rows; the node printed:\n%s", table, m.node.Output())
		}
	}
}

// detachLost returns the printed END of each table's first bucket.
func (m *walModel) detachLost() map[string]int64 {
	output, err := m.try(limited(m.T), "", "wal", "detach", "--lost", "--execute", "--output=json")
	require.NoError(m, err)
	var plan struct {
		Ends []struct {
			Table  string `json:"table"`
			Bucket int    `json:"bucket"`
			End    int64  `json:"end_offset"`
		} `json:"ends"`
	}
	require.NoError(m, json.Unmarshal([]byte(output), &plan))
	ends := map[string]int64{}
	for _, end := range plan.Ends {
		if end.Bucket == 0 {
			ends[strings.TrimPrefix(end.Table, "default.")] = end.End
		}
	}
	return ends
}

// countNumbers fails unless a table has each number below some count once.
func (m *walModel) countNumbers(table string) int64 {
	m.Helper()
	found := strings.Fields(m.run("", "read", table, "--format=csv"))
	count := int64(len(found) - 1)
	require.ElementsMatch(m, strings.Fields(numbers(0, count)), found, table)
	return count
}

// check compares the node with what was acknowledged. ends is nil unless the WAL store was lost.
func (m *walModel) check(ends map[string]int64, mayLoseRows bool) {
	for _, table := range numberedTables {
		count := m.countNumbers(table)
		m.Logf("%s has %d rows, and had acknowledged %d", table, count, m.acked[table])
		if ends != nil {
			require.Equal(m, ends[table], count, "the rows of %s below END", table)
		}
		if !mayLoseRows {
			require.GreaterOrEqual(m, count, m.acked[table], "the acknowledged rows of %s", table)
		}
		m.acked[table] = count
	}
	m.txns.check(m.node.Addr(), ends, mayLoseRows)
	m.run("", "view", "verify", "totals")
	m.run("", "table", "sync", "events")
	require.Equal(m, m.acked["events"], m.countNumbers("events"), "after a commit of its lake")

	m.steps++
	m.run("", "table", "rebuild", "archive", fmt.Sprint("--buckets=", 2+m.steps)) // once one that was under way has ended
	count := m.countNumbers("archive")
	require.Contains(m, []int64{m.archived, m.archived + 1}, count, "the rows of archive; the last APPEND FROM may have had no answer")
	m.archived = count
}

func (m *walModel) round(fault string, isKilled bool) {
	m.Logf("the WAL store is %s; killed: %t", fault, isKilled)
	stopLoad := m.startLoad()
	m.awaitWrites(30 + m.random.Int64N(60))
	switch fault {
	case "removed":
		m.wal.Refuse(fakes3.Failing(http.StatusNotFound, "NoSuchBucket"))
	case "read-only":
		m.wal.Refuse(fakes3.Failing(http.StatusForbidden, "AccessDenied", http.MethodPut, http.MethodPost, http.MethodDelete))
	default:
		m.wal.fill(20) // an upload may just have emptied the WAL
		if !isKilled {
			m.awaitWrites(21)
		}
	}
	if isKilled { // often before the node has noticed
		_ = backoff.Sleep(m.Context(), time.Duration(m.random.IntN(150))*time.Millisecond)
		require.NoError(m, m.node.Kill())
	} else {
		_ = backoff.Sleep(m.Context(), time.Duration(m.random.IntN(2000))*time.Millisecond)
		err := m.node.Stop(limited(m.T))
		require.False(m, errors.Is(err, context.DeadlineExceeded), "%v", err) // it may say that it could not close its WAL
	}
	stopLoad()
	var ends map[string]int64
	if fault != "full" {
		ends = m.detachLost()
		m.useNewWALStore()
	} else if isKilled {
		m.wal.fill(0)
	}
	require.NoError(m, m.node.Start(limited(m.T)))
	m.countNumbers("events")
	m.wal.fill(1000)
	m.check(ends, isKilled && fault != "full")
}

func TestAWALStoreThatFailsCostsOnlyTheRowsThatWereNotUploaded(t *testing.T) {
	install, err := server.Installed()
	require.NoError(t, err)
	for name, value := range map[string]string{"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test", "AWS_EC2_METADATA_DISABLED": "true"} {
		t.Setenv(name, value)
	}
	base := newTwoStores(t)
	m := &walModel{
		T: t, random: rand.New(rand.NewPCG(sweep.Seed(t), 0)), binary: base.binary, python: install.Path("venv", "bin", "python"),
		dataDir: base.dataDir, store: base.store, acked: map[string]int64{},
	}
	m.useNewWALStore()
	m.create()
	faults := []string{"removed", "full", "read-only"}
	for round := range fromEnv(t, "INTEROP_WAL_ROUNDS", 6) {
		m.round(faults[round%3], round%2 == 0)
	}
}
