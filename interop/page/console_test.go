package page

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/service/security/authtest"
	"github.com/tidemark-io/tidemark/interop/cluster"
	"github.com/tidemark-io/tidemark/interop/harness"
	"github.com/tidemark-io/tidemark/interop/server"
)

const (
	markup   = "<img src=x onerror=alert(1)>/../&#"
	password = "a-long-password"
)

type consoleRig struct {
	testing.TB
	install server.Install
	binary  string
}

func newConsoleRig(t testing.TB) consoleRig {
	in, err := server.Located()
	require.NoError(t, err)
	binary, err := server.BuildTidemark(in, t.TempDir())
	require.NoError(t, err)
	return consoleRig{t, in, binary}
}

func (r consoleRig) start(args ...string) *server.Server {
	s, err := server.NewTidemark(server.TidemarkOptions{Dir: r.TempDir(), Binary: r.binary, Args: args})
	require.NoError(r, err)
	require.NoError(r, s.Start(r.Context()))
	r.Cleanup(func() { require.NoError(r, s.Kill()) })
	return s
}

func (r consoleRig) client(s *server.Server, options ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(append(options, kgo.SeedBrokers(s.Addr()), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchMaxBytes(16<<20))...)
	require.NoError(r, err)
	r.Cleanup(c.Close)
	return c
}

func (r consoleRig) must(_ any, err error) {
	r.Helper()
	require.NoError(r, err)
}

func (r consoleRig) commit(admin *kadm.Client, group, topic string, offsets ...int64) {
	var all kadm.Offsets
	for p, offset := range offsets {
		all.AddOffset(topic, int32(p), offset, -1)
	}
	require.NoError(r, admin.CommitAllOffsets(r.Context(), group, all))
}

func (r consoleRig) browser(script string, args ...string) []byte {
	command, err := r.install.Browser(script+".test.js", args...)
	require.NoError(r, err)
	out, err := command.CombinedOutput()
	require.NoError(r, err, "%s", out)
	return out
}

func (r consoleRig) fillTopics(s *server.Server) {
	ctx, client := r.Context(), r.client(s)
	admin := kadm.NewClient(client)
	r.must(admin.CreateTopic(ctx, 3, 1, map[string]*string{"retention.ms": new("-1")}, "orders"))
	r.must(admin.CreateTopic(ctx, 1, 1, map[string]*string{"max.message.bytes": new("16000000")}, "odd"))
	records := []*kgo.Record{
		{Topic: "odd", Value: []byte(`{"id":12345678901234567890,"tags":["a,\"b",{}]}`), Headers: []kgo.RecordHeader{{Key: markup, Value: []byte(markup)}}},
		{Topic: "odd", Key: []byte(markup), Value: []byte(markup)},
		{Topic: "odd", Key: []byte{}, Value: []byte{0, 255, 'A'}},
		{Topic: "odd", Key: []byte("gone")},
		{Topic: "odd", Value: bytes.Repeat([]byte("ten bytes "), 1<<20)},
	}
	for i := range 300 {
		records = append(records, &kgo.Record{
			Topic: "orders", Partition: int32(i % 3), Timestamp: time.Date(2024, 1, 1, 0, 0, i, 0, time.UTC),
			Key: fmt.Appendf(nil, "order-%d", i), Value: fmt.Appendf(nil, `{"item":"rope","metres":%d}`, i),
		})
	}
	require.NoError(r, client.ProduceSync(ctx, records...).FirstErr())

	r.commit(admin, markup, "orders", 10, 20, 100)
	r.commit(admin, "billing", "orders", 99, 40, 90)
	require.NoError(r, r.client(s, kgo.ClientID(markup), kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit()).PollFetches(ctx).Err())
	require.NoError(r, r.client(s, kgo.ConsumerGroup("never-commits"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit()).PollFetches(ctx).Err())
	open := r.client(s, kgo.TransactionalID(markup), kgo.TransactionTimeout(15*time.Minute))
	require.NoError(r, open.BeginTransaction())
	require.NoError(r, open.ProduceSync(ctx, &kgo.Record{Topic: "odd"}).FirstErr())

	r.must(admin.AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{{User: "guest", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: password}}))
	r.must(admin.CreateACLs(ctx, kadm.NewACLs().Topics("orders").ResourcePatternType(kadm.ACLPatternLiteral).Allow("User:guest").Operations(kadm.OpDescribe)))
}

// fillUnfinishedWork leaves a group without a commit in one partition, and an aborted and an open transaction.
func (r consoleRig) fillUnfinishedWork(s *server.Server) {
	ctx, client := r.Context(), r.client(s)
	admin := kadm.NewClient(client)
	r.must(admin.CreateTopics(ctx, 2, 1, nil, "halves", "held"))
	require.NoError(r, client.ProduceSync(ctx, &kgo.Record{Topic: "halves", Partition: 1}, &kgo.Record{Topic: "halves", Partition: 1}).FirstErr())
	r.commit(admin, "half", "halves", 0)
	producer := r.client(s, kgo.TransactionalID("held"), kgo.TransactionTimeout(15*time.Minute))
	require.NoError(r, producer.BeginTransaction())
	require.NoError(r, producer.ProduceSync(ctx, &kgo.Record{Topic: "held", Value: []byte("undone")}).FirstErr())
	require.NoError(r, producer.EndTransaction(ctx, kgo.TryAbort))
	require.NoError(r, producer.BeginTransaction())
	require.NoError(r, producer.ProduceSync(ctx, &kgo.Record{Topic: "held", Value: []byte("undecided")}).FirstErr())
}

func (r consoleRig) fillTables(s *server.Server) {
	numbers := []byte("n\n")
	for i := range 120 {
		numbers = fmt.Appendln(numbers, i)
	}
	for _, step := range [][2]string{
		{"write numbers --create", string(numbers)},
		{"write users --create --primary-key id", "id," + markup + "\n1,=1+1\n9007199254740993," + markup},
		{"table alter users --add city:string"},
		{"table create totals --schema id:int,n:int --primary-key id --aggregate n=sum --buckets 2"},
		{"write users", "id,city\n1,Bergen"},
	} {
		command := exec.Command(r.binary, append(strings.Fields(step[0]), "--flight", s.FlightAddr())...)
		command.Stdin = strings.NewReader(step[1])
		out, err := command.CombinedOutput()
		require.NoError(r, err, "%s", out)
	}
}

// deployment starts an empty installation, and returns one of its nodes and the console's URL.
type deployment func(consoleRig) (_ *server.Server, url string)

// withLogin returns the flags of a node whose console needs a login. Its other listeners do not, so that data can be written without one.
func (r consoleRig) withLogin(protocol string) []string {
	return []string{
		"--http-listen", protocol + "://127.0.0.1:0", "--bootstrap-user", "admin:" + password, "--super.users", "User:admin",
		"--group.initial.rebalance.delay.ms", "0", "--sql-python", r.install.Path("venv", "bin", "python"),
	}
}

var consoleURL = regexp.MustCompile(`https?://127\.0\.0\.1:\d+`)

func oneNode(r consoleRig) (*server.Server, string) {
	s := r.start(append(r.withLogin("SASL_PLAINTEXT"), "--sql-workers", "1")...)
	return s, consoleURL.FindString(s.Output())
}

// threeNodesBehindAProxy has TLS on both sides of a proxy, which strips a path prefix.
func threeNodesBehindAProxy(r consoleRig) (*server.Server, string) {
	const prefix = "/tools/tidemark"
	ca := authtest.NewCA(r.TempDir())
	identity := ca.Issue("node", authtest.Year)
	args := append(r.withLogin("SASL_SSL"), "--sql-workers", "1", "--tls-cert", identity.File, "--tls-key", identity.File,
		"--store", "file://"+r.TempDir(), "--store.shared")
	nodes, err := cluster.Start(r.Context(), cluster.Options{Install: r.install, Binary: r.binary, Dir: r.TempDir(), Args: args})
	require.NoError(r, err)
	r.Cleanup(nodes.Close)

	served := nodes.Nodes[1].Server
	target, err := url.Parse(consoleURL.FindString(served.Output()))
	require.NoError(r, err)
	require.Equal(r, "https", target.Scheme)
	forward := httputil.NewSingleHostReverseProxy(target)
	forward.Transport = &http.Transport{TLSClientConfig: ca.Client()}
	forward.ErrorLog = log.New(io.Discard, "", 0) // it logs each request that the browser cancels
	proxy := httptest.NewUnstartedServer(http.StripPrefix(prefix, forward))
	proxy.Config.ErrorLog = forward.ErrorLog // and this each handshake that the browser repeats for the certificate
	proxy.EnableHTTP2 = true
	proxy.StartTLS()
	r.Cleanup(proxy.Close)
	return served, proxy.URL + prefix
}

func testInBrowser(t *testing.T, deploy deployment) {
	t.Run("first steps", func(t *testing.T) {
		r := newConsoleRig(t)
		_, url := deploy(r)
		r.browser("console", "firstSteps", url, password)
	})
	t.Run("every flow", func(t *testing.T) {
		r := newConsoleRig(t)
		s, url := deploy(r)
		r.fillTopics(s)
		r.fillTables(s)
		r.browser("console", "flows", url, password, markup)
	})
	t.Run("outcomes", func(t *testing.T) {
		_, url := deploy(newConsoleRig(t))
		for _, scenario := range []string{"writes", "failures", "liveness", "ingestions", "removals", "rights", "values", "smallThings"} {
			t.Run(scenario, func(t *testing.T) {
				in, err := server.Located()
				require.NoError(t, err)
				consoleRig{TB: t, install: in}.browser("outcomes", scenario, url, password)
			})
		}
	})
	t.Run("truth", func(t *testing.T) {
		r := newConsoleRig(t)
		s, url := deploy(r)
		r.fillUnfinishedWork(s)
		for _, scenario := range []string{"lag", "transactions", "tail", "cascade", "outdated", "tokens", "leaving", "buttons"} {
			t.Run(scenario, func(t *testing.T) { consoleRig{TB: t, install: r.install}.browser("truth", scenario, url, password) })
		}
	})
}

func TestTheConsoleOfOneNode(t *testing.T) { testInBrowser(t, oneNode) }

func TestTheConsoleOfThreeNodesWithTLSBehindAProxy(t *testing.T) {
	testInBrowser(t, threeNodesBehindAProxy)
}

func TestTheConsoleNamesTheProblemsOfAServer(t *testing.T) {
	r := newConsoleRig(t)
	s := r.start("--disk-reserve", fmt.Sprint(1<<50), "--sql-python", "/absent/python")
	r.browser("console", "problems", "http://"+s.HTTPAddr())
}

func TestTheConsoleShowsAProjectOfAHundredModels(t *testing.T) {
	r := newConsoleRig(t)
	s := r.start(r.withLogin("SASL_PLAINTEXT")...)
	r.browser("console", "project", consoleURL.FindString(s.Output()), password)
}

// BenchmarkConsole times views in Chromium with 5,000 partitions and 500 groups, and compares the idle CPU use of servers with
// and without the console, in percent of a core. CONSOLE_TOPICS sets the number of groups, and of topics of ten partitions.
func BenchmarkConsole(b *testing.B) {
	topics, err := strconv.Atoi(cmp.Or(os.Getenv("CONSOLE_TOPICS"), "500"))
	require.NoError(b, err)
	r := newConsoleRig(b)
	with, without := r.start(), r.start("--console=false")
	for _, s := range []*server.Server{with, without} {
		client := r.client(s)
		var records []*kgo.Record
		for i := range topics {
			r.must(kadm.NewClient(client).CreateTopic(b.Context(), 10, 1, nil, fmt.Sprint("t", i)))
			r.commit(kadm.NewClient(client), fmt.Sprint("g", i), fmt.Sprint("t", i), make([]int64, 10)...)
			records = append(records, &kgo.Record{Topic: "t0", Partition: int32(i % 10), Value: fmt.Append(nil, i)})
		}
		require.NoError(b, client.ProduceSync(b.Context(), records...).FirstErr())
	}
	<-time.After(65 * time.Second) // for the checkpoints and the lag sample that follow the set-up
	const idle = 2 * time.Minute   // the period of Go's forced GC, so that each server has one
	figures := map[string]float64{}
	on, off := harness.CPU(b, with.PID()), harness.CPU(b, without.PID())
	<-time.After(idle)
	figures["idle-%"], figures["idle-without-%"] = 100*float64(harness.CPU(b, with.PID())-on)/float64(idle), 100*float64(harness.CPU(b, without.PID())-off)/float64(idle)
	require.NoError(b, json.Unmarshal(r.browser("console", "timing", "http://"+with.HTTPAddr()), &figures))
	for unit, value := range figures {
		b.ReportMetric(value, unit)
	}
	b.ReportMetric(0, "ns/op")
}
