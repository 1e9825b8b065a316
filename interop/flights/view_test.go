package flights

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/embedded"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/authtest"
	"github.com/tidemark-io/tidemark/interop/server"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func (w workspace) tidemark(stdin string, args ...string) string {
	w.t.Helper()
	command := exec.Command(binary, args...)
	command.Stdin = strings.NewReader(stdin)
	return string(w.run(command))
}

func (w workspace) awaitView(name string) (v protocol.View) {
	w.t.Helper()
	require.NoError(w.t, json.Unmarshal([]byte(w.tidemark("", "view", "describe", name, "--wait", "--output=json")), &v))
	return v
}

// metric returns the value of one without labels, or "" if the server does not answer.
func (w workspace) metric(name string) string {
	response, err := http.Get("http://" + w.HTTPAddr() + "/metrics")
	if err != nil {
		return ""
	}
	defer func() { _ = response.Body.Close() }()
	text, _ := io.ReadAll(response.Body) // an error leaves the metric out
	line := regexp.MustCompile(`(?m)^` + name + ` .*$`).Find(text)
	return strings.TrimPrefix(string(line), name+" ")
}

// withMetadata kills the server, and starts it again once use has returned.
func (w workspace) withMetadata(use func(meta.Backend)) {
	require.NoError(w.t, w.Kill())
	backend, err := embedded.Open(filepath.Join(w.DataDir(), "metadata.db"), embedded.Options{MustExist: true})
	require.NoError(w.t, err)
	use(backend)
	require.NoError(w.t, backend.Close())
	require.NoError(w.t, w.Start(w.t.Context()))
}

// requireNoTableWithoutItsView checks each state at which a crash could have ended the log.
func requireNoTableWithoutItsView(t *testing.T, backend meta.Backend, name string) {
	head, err := backend.Head(t.Context())
	require.NoError(t, err)
	state := meta.Empty()
	for index := uint64(1); index <= head; index++ {
		stored, err := backend.Read(t.Context(), index, 1)
		require.NoError(t, err)
		entry, err := meta.DecodeEntry(stored[0])
		require.NoError(t, err)
		state, _ = state.Apply(index, entry)
		if table, exists := state.Table(name); exists {
			_, isView := state.Get(tablecatalog.ViewKey(table.ID))
			require.True(t, isView, "after entry %d, %s is an ordinary table", index, name)
		}
	}
	_, exists := state.Table(name)
	require.True(t, exists)
}

// spoilRounds makes the rounds of a view add the wrong column. Its query stays as it is.
func spoilRounds(t *testing.T, backend meta.Backend, name string) {
	log, err := meta.Open(t.Context(), backend, meta.Options{})
	require.NoError(t, err)
	table, _ := log.View().Table(name)
	definition, _ := log.View().Get(tablecatalog.ViewKey(table.ID))
	spoilt := bytes.ReplaceAll(definition.Value, []byte(`sum(\"total\") AS \"tidemark:`), []byte(`sum(\"id\") AS \"tidemark:`))
	require.NotEqual(t, string(definition.Value), string(spoilt))
	_, err = log.Do(t.Context(), meta.PutKv{Key: tablecatalog.ViewKey(table.ID), Value: spoilt})
	require.NoError(t, err)
	require.NoError(t, log.Close())
}

func TestAViewIsCreatedInOneStepIdlesWithoutAWorkerAndVerifyFindsItsSpoiltRow(t *testing.T) {
	w := newWorkspace(t)
	w.tidemark("id,city,total\n1,Bergen,5\n2,Oslo,7\n", "write", "orders", "--create", "--primary-key=id")
	w.tidemark("", "view", "create", "sales", "select city, sum(total) as total from orders group by city")
	rounds := w.awaitView("sales").Rounds
	w.withMetadata(func(backend meta.Backend) {
		requireNoTableWithoutItsView(t, backend, "default.sales")
		spoilRounds(t, backend, "default.sales")
	})

	w.tidemark("n\n1\n", "write", "unrelated", "--create")
	require.Equal(t, rounds, w.awaitView("sales").Rounds)
	require.Equal(t, "0", w.metric("tidemark_sql_worker_starts_total"))

	w.tidemark("id,city,total\n3,Oslo,100\n", "write", "orders")
	w.awaitView("sales")
	found, err := exec.Command(binary, "view", "verify", "sales", "--flight", w.FlightAddr()).CombinedOutput()
	require.EqualError(t, err, "exit status 1")
	require.Contains(t, string(found), "missing: {'city': Oslo, 'total': 107}\nextra: {'city': Oslo, 'total': 10}\n")
	require.Contains(t, string(found), "repair it with: tidemark view rebuild sales")
	w.tidemark("", "view", "create", "all_sales", "select sum(total) as total from sales", "--wait")
	found, err = exec.Command(binary, "view", "verify", "all_sales", "--flight", w.FlightAddr()).CombinedOutput()
	require.EqualError(t, err, "exit status 1")
	require.Regexp(t, `are in view "default.sales".*\nmissing: {'city': Oslo`, string(found))
	w.tidemark("", "view", "rebuild", "sales", "--wait")
	require.Equal(t, "sales equals its query: 2 rows\n", w.tidemark("", "view", "verify", "sales"))
}

func TestEndlessViewsLeaveAWorkerForQueries(t *testing.T) {
	w := newWorkspace(t, "--sql-workers", "2")
	w.tidemark("n\n1000000000000000\n", "write", "sizes", "--create")
	awaitBusy := func(workers string) {
		require.EventuallyWithT(t, func(c *assert.CollectT) {
			assert.Equal(c, workers, w.metric("tidemark_sql_busy_workers"))
		}, 5*time.Minute, 50*time.Millisecond)
	}
	views := []string{"a", "b", "c"}
	for _, name := range views {
		w.tidemark("", "view", "create", name, "select sum(hash(n + i)) as h from range(1000000000000000) r(i), sizes")
		awaitBusy("1")
	}
	require.Contains(t, w.tidemark("", "sql", "select max(n) // 2 from sizes"), "500000000000000")
	w.tidemark("", append([]string{"view", "pause"}, views...)...)
	awaitBusy("0")
}

func TestAChangeOfAViewIsRefusedIfItWouldUndoOneThatIsBeingBuilt(t *testing.T) {
	const (
		query   = "select n, count(*) as c from sizes group by n"
		endless = "select n, sum(hash(n + i)) as c from range(1000000000000000) r(i), sizes group by n"
	)
	w := newWorkspace(t)
	w.tidemark("n\n1\n", "write", "sizes", "--create")
	w.tidemark("", "view", "create", "v", query, "--wait")
	requireRefusal := func(setting string, args ...string) {
		t.Helper()
		out, err := exec.Command(binary, append(args, "--flight", w.FlightAddr())...).CombinedOutput()
		require.Error(t, err)
		require.Contains(t, string(out), "is being built with another "+setting)
	}
	w.tidemark("", "view", "alter", "v", endless, "--interval=7s", "--buckets=5")
	requireRefusal("query", "view", "rebuild", "v")
	requireRefusal("interval", "view", "alter", "v", query)
	requireRefusal("number of buckets", "view", "alter", "v", query, "--interval=7s")
	w.tidemark("", "view", "alter", "v", query, "--interval=1s", "--buckets=5")
	v := w.awaitView("v")
	require.Equal(t, query, v.Query)
	require.EqualValues(t, 1000, v.IntervalMs)
}

func TestARebuildOfAViewKeepsAChangeThatIsMadeAtTheSameTime(t *testing.T) {
	w := newWorkspace(t)
	w.tidemark("n\n1\n", "write", "sizes", "--create")
	w.tidemark("", "view", "create", "v", "select n, count(*) as c from sizes group by n", "--wait")
	interval := w.awaitView("v").IntervalMs
	for round := range int64(8) {
		rebuild := exec.Command(binary, "view", "rebuild", "v", "--flight", w.FlightAddr())
		require.NoError(t, rebuild.Start())
		out, err := exec.Command(binary, "view", "alter", "v", fmt.Sprintf("--interval=%dms", 100+round), "--flight", w.FlightAddr()).CombinedOutput()
		if err == nil {
			interval = 100 + round
		} else {
			require.Contains(t, string(out), "is being rebuilt")
		}
		require.NoError(t, rebuild.Wait())
		require.Equal(t, interval, w.awaitView("v").IntervalMs)
	}
}

func TestTheCreatorOfAViewIsDeletedOnlyAfterATakeover(t *testing.T) {
	const password = "alice-secret"
	s, err := server.StartSecuredTidemark(t.Context(), binary, t.TempDir(), sqlPython("venv")...)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Kill()) })
	w := workspace{s.Server, t, t.TempDir(), nil}
	w.tidemark(password+"\n", "user", "create", "alice")
	w.tidemark("", "acl", "allow", "alice", "all", "--table", "shop.*")
	w.run(install.Python("views/creator.py", s.Flight, s.CA.File, s.CA.Issue("admin", authtest.Year).File, password))
}

func TestViewsHaveTheRightsOfTheirCreators(t *testing.T) {
	s, err := server.StartSecuredTidemark(t.Context(), binary, t.TempDir(), sqlPython("venv")...)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Kill()) })
	certificate := func(user string) string { return s.CA.Issue(user, authtest.Year).File }
	w := workspace{s.Server, t, t.TempDir(), nil}
	w.run(install.Python("views/rights.py", s.Flight, s.CA.File, certificate("admin"), certificate("alice"), certificate("bob")))
	require.Regexp(t, `action="purge table" name=default.codes .*user=admin`, s.Output())
}
