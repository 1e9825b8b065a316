package integration

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/tidwall/gjson"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/tidemark-io/tidemark/internal/cli/sampledata"
	"github.com/tidemark-io/tidemark/internal/listener/console/browse"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/internal/node"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/service/group/grouphost"
	"github.com/tidemark-io/tidemark/internal/service/security"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

const (
	loopback = "127.0.0.1:0"
	password = "a-long-password"
)

// caller sends requests to a node's console.
type caller struct {
	t    testing.TB
	node *node.Node
	user string
}

func openConsole(t testing.TB, change func(*node.Config)) caller {
	backend, err := metatest.NewMemory("console").Open()
	require.NoError(t, err)
	c := node.Config{
		FS: memfs.New(), Meta: backend, DataDir: "data", NodeID: 1, HTTP: loopback, Kafka: []node.Listener{{Listen: loopback}},
		Tables: node.TableConfig{Flight: node.Listener{Listen: loopback}}, Groups: grouphost.GroupConfig{OffsetsPartitions: 2, InitialRebalanceDelay: -1},
	}
	if change != nil {
		change(&c)
	}
	n, err := node.Open(t.Context(), c)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, n.Close(context.Background())) })
	return caller{t: t, node: n}
}

func (c caller) kafka(options ...kgo.Opt) *kgo.Client {
	if c.user != "" {
		options = append(options, kgo.SASL(scram.Auth{User: c.user, Pass: password}.AsSha256Mechanism()))
	}
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(c.node.Addrs().Kafka.String()), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MetadataMinAge(10*time.Millisecond), kgo.ProducerLinger(0))...)
	require.NoError(c.t, err)
	c.t.Cleanup(client.Close)
	return client
}

func (c caller) send(route, body string, headers ...string) (int, string) {
	method, path, _ := strings.Cut(route, " ")
	if path[0] != '/' {
		path = "/api/v1/" + path
	}
	req, err := http.NewRequestWithContext(c.t.Context(), method, "http://"+c.node.Addrs().HTTP.String()+path, strings.NewReader(body))
	require.NoError(c.t, err)
	req.Header.Set("Content-Type", "application/json")
	if c.user != "" {
		req.SetBasicAuth(c.user, password)
	}
	for pair := range slices.Chunk(headers, 2) {
		req.Header.Set(pair[0], pair[1])
	}
	req.Host, req.Close = req.Header.Get("Host"), true
	resp, err := http.DefaultClient.Do(req)
	require.NoError(c.t, err)
	defer func() { _ = resp.Body.Close() }()
	text, err := io.ReadAll(resp.Body)
	require.NoError(c.t, err)
	return resp.StatusCode, string(text)
}

func (c caller) expect(code int, route, body string, headers ...string) string {
	c.t.Helper()
	got, text := c.send(route, body, headers...)
	require.Equal(c.t, code, got, "%s %v: %s", route, headers, text)
	return text
}

// has compares a part of the answer, chosen by a GJSON path.
func (c caller) has(route, body, path, want string) {
	c.t.Helper()
	text := c.expect(http.StatusOK, route, body)
	require.Equal(c.t, want, gjson.Get(text, path).Raw, text)
}

func (c caller) commit(client *kgo.Client, group, topic string, offsets ...int64) {
	var all kadm.Offsets
	for p, offset := range offsets {
		all.AddOffset(topic, int32(p), offset, -1)
	}
	require.NoError(c.t, kadm.NewClient(client).CommitAllOffsets(c.t.Context(), group, all))
}

// search returns the values of all pages.
func (c caller) search(topic string, q browse.Query) (values []string) {
	for more := true; more; more = len(q.Rest) > 0 {
		body, _ := json.Marshal(q)
		for line := range strings.Lines(c.expect(http.StatusOK, "POST topic/search?name="+topic, string(body))) {
			var e browse.Event
			require.NoError(c.t, json.Unmarshal([]byte(line), &e))
			require.NotZero(c.t, e, line)
			if e.Record != nil {
				values = append(values, e.Record.Value.Data)
			} else if e.Done != nil {
				require.Empty(c.t, e.Done.Warnings)
				q.Rest = e.Done.Rest
			}
		}
	}
	return values
}

func TestConsole_PagesOfASearchGiveEachCommittedMatchOnceInOrder(t *testing.T) {
	c := openConsole(t, nil)
	c.expect(200, "POST topic?name=t", `{"partitions":3}`)
	producer, random := c.kafka(kgo.TransactionalID("tx")), rand.New(rand.NewPCG(1, 2))
	began := time.Now().Add(-time.Minute).UnixMilli()
	var all, committed []*kgo.Record
	for round := range 7 {
		records := make([]*kgo.Record, 20+random.IntN(60))
		for i := range records {
			n := int64(len(all) + i)
			records[i] = &kgo.Record{Topic: "t", Partition: random.Int32N(3), Value: fmt.Appendf(nil, "É%d", n), Timestamp: time.UnixMilli(began + n)}
		}
		require.NoError(t, producer.BeginTransaction())
		require.NoError(t, producer.ProduceSync(t.Context(), records...).FirstErr())
		all = append(all, records...)
		if round == 6 {
			break // the last one stays open
		}
		require.NoError(t, producer.EndTransaction(t.Context(), round%3 != 2))
		if round%3 != 2 {
			committed = append(committed, records...)
		}
	}
	c.has("GET transactions", "", "transactions.#.[id,partitions]", `[["tx",["t-0","t-1","t-2"]]]`)
	for _, q := range []browse.Query{
		{}, {Limit: 7}, {Oldest: true, Limit: 11}, {Text: "é1", Limit: 5}, {Text: "77"}, {Text: "none"}, {Uncommitted: true},
		{Partition: new(int32(1)), Offset: new(int64(30))}, {Time: new(began + 100)}, {Time: new(began + 9999)}, {Since: map[int32]int64{0: 50, 2: 999}},
	} {
		var want []string
		for _, r := range all {
			if (q.Uncommitted || slices.Contains(committed, r)) && strings.Contains(strings.ToLower(string(r.Value)), q.Text) && r.Offset >= q.Since[r.Partition] &&
				(q.Offset == nil || (r.Partition == *q.Partition && r.Offset >= *q.Offset)) && (q.Time == nil || r.Timestamp.UnixMilli() >= *q.Time) {
				want = append(want, string(r.Value))
			}
		}
		if !q.Oldest && q.Offset == nil && q.Time == nil {
			slices.Reverse(want)
		}
		require.Equal(t, want, c.search("t", q), "%+v", q)
	}
}

func TestConsole_DestructiveCallsNeedTheName(t *testing.T) {
	c := openConsole(t, nil)
	c.expect(200, "POST topic?name=t", `{}`)
	c.expect(409, "POST topic?name=t", `{}`)
	c.expect(400, "POST topic/record?name=t", `{"key":"no value is no tombstone"}`)
	c.has("POST topic/record?name=t", `{"value":""}`, "offset", "0")
	c.has("GET topic/record?name=t&offset=0", "", "[key,value.size]", "[null,0]")
	c.commit(c.kafka(), "g", "t", 0)

	c.has("POST group/reset?name=g", `{"topic":"t","to":"offset","value":99}`, "moves.#.to", "[1]")
	c.expect(400, "POST group/reset?name=g&confirm=t", `{"topic":"t","to":"end"}`)
	c.has("GET group?name=g", "", "group.lag", "1")
	c.expect(200, "POST group/reset?name=g&confirm=g", `{"topic":"t","to":"end"}`)
	c.has("GET group?name=g", "", "group.lag", "0")

	c.expect(400, "PATCH topic/settings?name=t", `{"retention.ms":"60000"}`)
	c.has("PATCH topic/settings?name=t&confirm=t", `{"retention.ms":"60000"}`, `settings.#(name=="retention.ms").value`, `"60000"`)
	c.expect(400, "DELETE topic?name=t", "")
	c.expect(200, "DELETE topic?name=t&confirm=t", "")
	c.expect(404, "GET topic?name=t", "")
}

func TestConsole_AShareGroupOnAnObjectTopicIsShownAndReset(t *testing.T) {
	c := openConsole(t, nil)
	c.expect(200, "POST topic?name=t", `{"settings":{"tidemark.storage":"object"}}`)
	require.NoError(t, c.kafka().ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr())
	c.has("GET topics", "", "topics.#(tiered_bytes>0).bytes", "0")
	await := func(path, want string) {
		require.Eventually(t, func() bool {
			_, text := c.send("GET group?name=g", "")
			return gjson.Get(text, path).Raw == want
		}, time.Minute, 20*time.Millisecond, path)
	}
	member := c.kafka(kgo.ShareGroup("g"), kgo.ConsumeTopics("t"), kgo.FetchMaxWait(100*time.Millisecond))
	await("[group.type,members.#.partitions]", `["share",[1]]`)
	c.expect(409, "POST group/reset?name=g&confirm=g", `{"topic":"t","to":"start"}`)
	c.expect(409, "DELETE group?name=g&confirm=g", "")
	member.Close()
	await("group.members", "0")
	c.expect(200, "POST group/reset?name=g&confirm=g", `{"topic":"t","to":"start"}`)
	await("group.lag", "1")
	c.expect(200, "DELETE group?name=g&confirm=g", "")
	c.expect(404, "GET group?name=g", "")
}

func TestConsole_OtherSitesAndHostNamesAreRefused(t *testing.T) {
	c := openConsole(t, func(c *node.Config) { c.Console.Hosts = []string{"ops.example"} })
	for _, header := range [][]string{
		{"Origin", "https://other.example"}, {"Sec-Fetch-Site", "same-site"}, {"Host", "other.example"}, {"X-Forwarded-For", "192.0.2.1"},
	} {
		c.expect(403, "POST topic?name=t", `{}`, header...)
	}
	c.expect(415, "POST topic?name=t", `{}`, "Content-Type", "text/plain")
	c.expect(403, "GET topics", "", "Sec-Fetch-Site", "cross-site")
	require.JSONEq(t, `{"topics":[]}`, c.expect(200, "GET topics", "", "Host", "OPS.example:9180"))
}

func secured(c *node.Config) {
	c.Kafka[0].Listen = "SASL_PLAINTEXT://" + loopback
	c.Security = security.Config{BootstrapUser: "admin:" + password, SuperUsers: []string{"User:admin"}}
}

// consoleRoutes returns the method and path of every call in the console's table, so that tests of rights miss none.
func consoleRoutes(t *testing.T) (all []string) {
	source, err := os.ReadFile("../../listener/console/routes.go")
	require.NoError(t, err)
	for _, row := range regexp.MustCompile(`\{"([A-Z]+)", "([^"]+)"`).FindAllSubmatch(source, -1) {
		all = append(all, fmt.Sprintf("%s %s", row[1], row[2]))
	}
	require.NotEmpty(t, all)
	require.Len(t, all, strings.Count(string(source), "(*request).")) // one handler for each
	return all
}

func TestConsole_APortForMetricsGivesOutNoData(t *testing.T) {
	for name, change := range map[string]func(*node.Config){
		"exposed":             func(c *node.Config) { c.HTTP, c.InsecureListen = "0.0.0.0:0", true },
		"Kafka needs a login": secured,
		"switched off":        func(c *node.Config) { c.Console.Disabled = true },
	} {
		t.Run(name, func(t *testing.T) {
			c := openConsole(t, change)
			for _, route := range consoleRoutes(t) {
				c.expect(403, route+"?name=t", `{}`, "Host", "localhost")
			}
			c.expect(200, "GET /metrics", "")
			require.NotContains(t, c.expect(200, "GET /", "", "Host", "localhost"), "app.js")
		})
	}
}

func TestConsole_EveryCallObeysACLs(t *testing.T) {
	anonymous := openConsole(t, func(c *node.Config) { secured(c); c.HTTP = c.Kafka[0].Listen })
	admin, guest := caller{t, anonymous.node, "admin"}, caller{t, anonymous.node, "guest"}
	client := admin.kafka()
	_, err := kadm.NewClient(client).AlterUserSCRAMs(t.Context(), nil, []kadm.UpsertSCRAM{{User: "guest", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: password}})
	require.NoError(t, err)
	for _, topic := range []string{"secret", "open"} {
		admin.expect(200, "POST topic?name="+topic, `{}`)
		admin.commit(client, "secret", topic, 0)
	}
	producer := admin.kafka(kgo.TransactionalID("secret"))
	require.NoError(t, producer.BeginTransaction())
	require.NoError(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "secret"}).FirstErr())
	tables, err := tableclient.Dial(admin.node.Addrs().Flight.String())
	require.NoError(t, err)
	defer func() { _ = tables.Close() }()
	_, err = tables.CreateTable(t.Context(), "secret", sampledata.TripSchema, protocol.Options{})
	require.NoError(t, err)

	admin.has("POST ingestion?name=secret", `{"topic":"secret","table":"rows"}`, "state", `"running"`)
	admin.has("POST ingestion/pause?name=secret", `{}`, "state", `"paused"`)
	admin.token("secret", `{"write":["secret"]}`)

	for _, route := range consoleRoutes(t) {
		anonymous.expect(401, route, "")
		switch route {
		case "GET session":
			guest.has(route, "", "[user,describe_cluster,may.read,may.write,may.create]", `["guest",false,false,false,false]`)
		case "POST ingestion", "POST ingestion/check":
			guest.expect(403, route+"?name=other", `{"topic":"secret","table":"rows"}`)
		case "GET ingestion", "POST ingestion/pause", "POST ingestion/resume", "POST ingestion/replay", "PATCH ingestion", "DELETE ingestion",
			"POST ingestion/accept", "POST ingestion/rebuild", "POST ingestion/rebuild/check":
			guest.expect(404, route+"?name=secret&confirm=secret", `{}`)
		case "GET views": // this node has no SQL workers to plan one
			require.JSONEq(t, `{"views":[]}`, guest.expect(200, route, ""))
		case "GET plain-views":
			require.JSONEq(t, `{"views":[], "read_by": {}}`, guest.expect(200, route, ""))
		case "POST token":
			guest.expect(403, route+"?name=other", `{"write":["secret"]}`)
		case "DELETE token":
			guest.expect(404, route+"?name=secret&confirm=secret", "")
		case "POST sql/check":
			admin.has(route, statement("drop table rows"), "dependents.#.name", `["secret"]`)
			guest.has(route, statement("drop table rows"), "dependents", `[]`)
		case "POST sql/cancel":
			guest.has(route+"?id=1", `{}`, "found", "false")
		case "POST sql", "POST sql/download":
			admin.expect(200, route+"?format=csv", statement("select * from secret"))
			guest.expect(403, route+"?format=csv", statement("select * from secret"))
		case "GET ingestions", "GET topics", "GET tables", "GET tables/counts", "GET groups", "GET transactions", "GET tokens":
			require.Contains(t, admin.expect(200, route, ""), "secret")
			require.NotContains(t, guest.expect(200, route, ""), "secret")
		default:
			guest.expect(403, route+"?name=secret&confirm=secret", `{}`)
			guest.expect(403, route+"?name=absent", `{}`)
		}
	}

	_, err = kadm.NewClient(client).CreateACLs(t.Context(),
		kadm.NewACLs().Topics("open").Groups("secret").ResourcePatternType(kadm.ACLPatternLiteral).Allow("User:guest").Operations(kadm.OpRead))
	require.NoError(t, err)
	admin.has("GET access", "", "[users.#.name,acls.#.name]", `[["admin","guest"],["open","secret"]]`)
	guest.has("GET session", "", "[may.read,may.write]", `[true,false]`)
	guest.expect(200, "POST topic/search?name=open", `{}`)
	guest.has("GET group?name=secret", "", "partitions.#.topic", `["open"]`)
	guest.expect(403, "POST group/reset?name=secret", `{"topic":"secret","to":"end"}`)
	guest.expect(403, "GET table/rows?name=kafka.secret", "")
	for _, route := range []string{"POST topic/record", "DELETE topic", "GET topic/settings", "PATCH topic/settings", "GET table/rows"} {
		guest.expect(403, route+"?name=open&confirm=open", `{}`)
	}

	_, err = kadm.NewClient(client).CreateACLs(t.Context(),
		kadm.NewACLs().Topics("open").ResourcePatternType(kadm.ACLPatternLiteral).Allow("User:guest").Operations(kadm.OpDescribeConfigs))
	require.NoError(t, err)
	require.Contains(t, guest.expect(200, "GET topic/settings?name=open", ""), "retention.ms")
	guest.expect(403, "GET topic/settings?name=secret", "")
	guest.expect(403, "PATCH topic/settings?name=open&confirm=open", `{}`)
}

func TestConsole_OneNodeShowsTheWholeCluster(t *testing.T) {
	machines := nodetest.NewCluster(t, 3)
	for _, m := range machines {
		m.Config.Cluster.SessionTimeout = time.Minute
		m.Start()
	}
	c := caller{t: t, node: machines[0].Node()}
	c.expect(200, "POST topic?name=t", `{"partitions":3,"replicas":3}`)
	client := c.kafka()
	for p := range int32(3) {
		require.NoError(t, client.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Partition: p, Value: fmt.Append(nil, p)}).FirstErr())
	}
	require.ElementsMatch(t, []string{"0", "1", "2"}, c.search("t", browse.Query{}))
	c.has("GET overview", "", "[problems,nodes.#.leaders]", "[[],[1,1,1]]")

	machines[2].Stop()
	require.Eventually(t, func() bool {
		_, text := c.send("GET overview", "")
		return strings.Contains(text, "Node 3 is") && strings.Contains(text, "Under-replicated partitions: t-0, t-1, t-2")
	}, time.Minute, 20*time.Millisecond)
}

// BenchmarkConsoleViews measures the API with 5,000 partitions and 500 groups.
func BenchmarkConsoleViews(b *testing.B) {
	c := openConsole(b, nil)
	client := c.kafka()
	var records []*kgo.Record
	for i := range 500 {
		topic := fmt.Sprint("t", i)
		c.expect(200, "POST topic?name="+topic, `{"partitions":10}`)
		c.commit(client, fmt.Sprint("g", i), topic, make([]int64, 10)...)
		records = append(records, &kgo.Record{Topic: "t0", Partition: int32(i % 10), Value: make([]byte, 200)})
	}
	require.NoError(b, client.ProduceSync(b.Context(), records...).FirstErr())
	for _, route := range []string{"GET overview", "GET topics", "GET topic", "POST topic/search", "GET groups", "GET group"} {
		b.Run(route, func(b *testing.B) {
			for b.Loop() {
				require.NotContains(b, c.expect(200, route+"?name="+strings.Fields(route)[1][:1]+"0", `{}`), "warnings")
			}
		})
	}
}

func TestConsole_ADefaultQuotaSparesReplicationAndTheConsole(t *testing.T) {
	machines := nodetest.NewCluster(t, 3)
	for _, m := range machines {
		m.Start()
	}
	c := caller{t: t, node: machines[0].Node()}
	c.expect(200, "POST topic?name=t", `{"partitions":1,"replicas":3,"settings":{"min.insync.replicas":"3"}}`)
	client := c.kafka(kgo.DisableIdempotentWrite(), kgo.RecordDeliveryTimeout(time.Minute))
	altered, err := kadm.NewClient(client).AlterClientQuotas(t.Context(), []kadm.AlterClientQuotaEntry{{
		Entity: kadm.ClientQuotaEntity{{Type: "user"}}, Ops: []kadm.AlterClientQuotaOp{{Key: "consumer_byte_rate", Value: 1}},
	}})
	require.NoError(t, err)
	require.NoError(t, altered[0].Err)
	for range 2 {
		require.NoError(t, client.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: make([]byte, 1000)}).FirstErr())
		c.expect(200, "GET topic/record?name=t&offset=0", "")
	}
}

func TestConsole_ARefusedRecordGetsItsReason(t *testing.T) {
	c := openConsole(t, nil)
	c.expect(200, "POST topic?name=compacted", `{"settings":{"cleanup.policy":"compact"}}`)
	c.expect(200, "POST topic?name=validated", `{"settings":{"tidemark.value.schema.validation":"true"}}`)
	require.Contains(t, c.expect(400, "POST topic/record?name=compacted", `{"value":"v"}`), "a record needs a key")
	require.Regexp(t, "the record was not stored: .*schema", c.expect(400, "POST topic/record?name=validated", `{"value":"v"}`))
}
