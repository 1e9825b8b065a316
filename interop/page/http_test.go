package page

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/server"
)

const signingSecret = "whsec_c2lnbmluZyBzZWNyZXQh"

func (r consoleRig) output(command *exec.Cmd) string {
	r.Helper()
	out, err := command.CombinedOutput()
	require.NoError(r, err, "%s", out)
	return strings.TrimSpace(string(out))
}

func (r consoleRig) token(s *server.Server, args ...string) string {
	command := exec.Command(r.binary, append([]string{"token", "create", "--flight", s.FlightAddr()}, args...)...)
	command.Stdin = strings.NewReader(signingSecret + "\r\n")
	return r.output(command)
}

func post(t require.TestingT, url, body string) (status int, answer string) {
	response, err := http.Post(url, "", strings.NewReader(body))
	require.NoError(t, err)
	defer func() { _ = response.Body.Close() }()
	text, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	return response.StatusCode, strings.TrimSpace(string(text))
}

// awaitRoutes waits for the routes of events and reads, which open after the Kafka listener.
func (r consoleRig) awaitRoutes(s *server.Server) {
	r.Helper()
	require.EventuallyWithT(r, func(t *assert.CollectT) {
		_, answer := post(t, "http://"+s.HTTPAddr()+"/v0/sql", "")
		require.NotContains(t, answer, "the server is starting")
	}, time.Minute, 10*time.Millisecond)
}

// awaitRows waits until a statement gives these lines.
func (r consoleRig) awaitRows(s *server.Server, statement string, want ...string) {
	r.Helper()
	require.EventuallyWithT(r, func(t *assert.CollectT) {
		_, answer := post(t, "http://"+s.HTTPAddr()+"/v0/sql?format=jsonl", statement)
		assert.ElementsMatch(t, want, strings.Split(answer, "\n"), answer)
	}, browserLimit, 200*time.Millisecond, statement)
}

func (r consoleRig) sendWithPythonSDK(s *server.Server, token string) {
	python := r.install.Python("http/otel_peer.py")
	python.Env = append(os.Environ(), "OTEL_SERVICE_NAME=py", "OTEL_EXPORTER_OTLP_ENDPOINT=http://"+s.HTTPAddr(), "OTEL_EXPORTER_OTLP_COMPRESSION=gzip",
		"OTEL_EXPORTER_OTLP_TIMEOUT=120", "OTEL_EXPORTER_OTLP_HEADERS=Authorization=Bearer%20"+token)
	r.output(python)
}

// telemetryQueries returns those of the manual.
func (r consoleRig) telemetryQueries() []string {
	page, err := os.ReadFile(filepath.Join(r.install.Root(), "docs", "tables", "http.md"))
	require.NoError(r, err)
	return strings.Split(string(regexp.MustCompile("(?s)```sql\n(.*?)```").FindSubmatch(page)[1]), ";")
}

func TestRealSendersFillTables(t *testing.T) {
	t.Parallel()
	r := newConsoleRig(t)
	s := r.start("--sql-python", r.install.Path("venv", "bin", "python"), "--sql-workers", "1")
	r.awaitRoutes(s)
	url := "http://" + s.HTTPAddr()
	senders := []string{"github", "stripe", "standard"}
	tokens := map[string]string{
		"writer": r.token(s, "writer", "--write", "visits,otel_logs,otel_traces,otel_metrics"), "reader": r.token(s, "reader", "--read", "visits"),
	}
	for _, sender := range senders {
		tokens[sender] = r.token(s, sender, "--write", sender, "--webhook", sender)
	}
	encoded, err := json.Marshal(tokens)
	require.NoError(t, err)
	r.output(r.install.HTTPNode("senders.js", url, signingSecret, string(encoded)))
	r.sendWithPythonSDK(s, tokens["writer"])

	for _, sender := range senders {
		r.awaitRows(s, "select _key, text from "+sender, `{"_key":"evt_1","text":"ü"}`)
	}
	const attributes = `{"LogAttributes":{"tags":"[\"a\",\"b\"]","tries":"3"}}`
	r.awaitRows(s, "select LogAttributes from otel_logs", attributes, attributes)
	r.awaitRows(s, "select MetricType, IntValue, Sum from otel_metrics",
		`{"MetricType":"Sum","IntValue":9007199254740993,"Sum":null}`, `{"MetricType":"Histogram","IntValue":null,"Sum":7.5}`)

	queries := r.telemetryQueries()
	r.awaitRows(s, queries[0], `{"minute":"2026-01-31T08:00:00Z","ServiceName":"js","errors":1}`, `{"minute":"2026-01-31T08:00:00Z","ServiceName":"py","errors":1}`)
	r.awaitRows(s, "select SpanName, ms from ("+queries[1]+")", `{"SpanName":"GET","ms":5.0}`)
	r.awaitRows(s, queries[2], `{"route":"/py","calls":1,"p99_ms":5.0}`, `{"route":"/js","calls":1,"p99_ms":2.0}`)
	for _, write := range []string{"insert into visits (page) values ('sql')", `{"q": "insert into visits (page) values (?)", "params": ["sql"]}`} {
		for _, token := range []string{"", tokens["reader"]} {
			status, answer := post(t, url+"/v0/sql?token="+token, write)
			require.Equal(t, http.StatusForbidden, status, answer)
		}
	}
	r.awaitRows(s, "select page from visits", `{"page":"/"}`, `{"page":"/ü"}`)
	require.NotContains(t, s.Output(), "tmk_")
}

func TestOnlyPagesOfListedOriginsSendEvents(t *testing.T) {
	t.Parallel()
	r := newConsoleRig(t)
	var origins []string
	for range 2 {
		site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "<html></html>") }))
		defer site.Close()
		origins = append(origins, site.URL)
	}
	s := r.start("--http-origins", origins[0], "--sql=false")
	r.awaitRoutes(s)
	browser, err := r.install.Browser("events.test.js", "http://"+s.HTTPAddr(), origins[0], origins[1])
	require.NoError(t, err)
	r.output(browser)
	row := `{"origin":"` + origins[0] + `"}`
	r.awaitRows(s, "select origin from clicks", row, row, row, row)
}

func TestTokensSurviveABackupAndARecoveryFromTheStore(t *testing.T) {
	t.Parallel()
	r := newConsoleRig(t)
	store := "file://" + t.TempDir()
	s := r.start("--store", store)
	r.awaitRoutes(s)
	send := func(token string) int {
		status, _ := post(t, "http://"+s.HTTPAddr()+"/v0/events?name=t&token="+token, `{"n": 1}`)
		return status
	}
	kept, revoked := r.token(s, "kept", "--write", "t"), r.token(s, "revoked", "--write", "t")
	status, answer := post(t, "http://"+s.HTTPAddr()+"/v0/events?name=t&wait=true&token="+revoked, `{"n": 1}`)
	require.Equal(t, http.StatusOK, status, answer)
	late := r.token(s, "late", "--write", "t")
	r.output(exec.Command(r.binary, "token", "revoke", "revoked", "--flight", s.FlightAddr()))
	check := func() {
		require.NoError(t, s.Start(t.Context()))
		r.awaitRoutes(s)
		require.Equal(t, []int{202, 202, 401}, []int{send(kept), send(late), send(revoked)})
	}

	require.NoError(t, s.Kill())
	require.NoError(t, os.RemoveAll(s.DataDir()))
	r.output(exec.Command(r.binary, "recover", "--store", store, "--data-dir", s.DataDir(), "--execute"))
	check()

	require.NoError(t, s.Stop(t.Context()))
	backup := filepath.Join(t.TempDir(), "backup")
	r.output(exec.Command(r.binary, "backup", backup, "--data-dir", s.DataDir()))
	require.NoError(t, os.Remove(filepath.Join(s.DataDir(), "metadata.db")))
	r.output(exec.Command(r.binary, "restore", backup, "--data-dir", s.DataDir(), "--store", store, "--execute"))
	check()
}
