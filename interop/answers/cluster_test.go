package answers

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/interop/cluster"
	"github.com/tidemark-io/tidemark/interop/harness"
	"github.com/tidemark-io/tidemark/interop/server"
)

// difference is a set of fields in which Tidemark's answers may differ from Kafka's.
type difference struct {
	storage    string // empty for both
	fields     string // a regular expression for "QUESTION: FIELD"
	documented string // words of docs/coming-from-kafka/kafka-differences.md
}

var differences = []difference{
	{"", `Configs\[(tidemark|delivery)\.`, "the topic settings that Kafka does not know"},
	{"", `^DescribeConfigs .*Configs\[min.insync.replicas\]`, "The default of `min.insync.replicas` is not a dynamic setting"},
	{"", `^CreateTopics with more replicas than nodes`, "A factor above the number of nodes is accepted"},
	{"", `^ListOffsets at the end of any replica, on node 2`, "Only leaders answer ListOffsets"},
	{"", `^WriteTxnMarkers on a stranger.*ErrorCode`, "WriteTxnMarkers is answered with `NOT_LEADER_OR_FOLLOWER`"},
	{"", `^Metadata (after three|in another|after an election).*LeaderEpoch`, "A reassignment may raise the leader epoch by another amount"},
	{"object", `^DescribeLogDirs of the topic.*Dirs\[#(0\]\.Topics|1)`, "in the directory `/object-store`"},
	{"object", `^DescribeProducers of the topic, on node (2.*Partitions\[0\]|3.*Partitions\[1\])`, "Only the leader answers DescribeProducers"},
	{"object", `^DescribeProducers.*LastTimestamp`, "A producer's last timestamp is the time of its last write"},
	{"object", `^(Metadata in another order.*Leader$|ElectLeaders after the order has changed.*ErrorCode)`, "without waiting for an election"},
}

func TestClusterAnswersDifferFromKafkasOnlyAsDocumented(t *testing.T) {
	if !harness.Maker.IsTidemark() {
		c := newComparison(t, "kafka", startKafkaCluster(t))
		askEverything(c)
		compareWithKafkas(t, "cluster.txt", c.recorded.String())
		return
	}
	manual, err := os.ReadFile("../../docs/coming-from-kafka/kafka-differences.md")
	require.NoError(t, err)
	for _, d := range differences {
		require.Contains(t, strings.Join(strings.Fields(string(manual)), " "), d.documented)
	}
	for _, storage := range []string{"disk", "object"} {
		t.Run(storage, func(t *testing.T) {
			t.Parallel()
			askEverything(newComparison(t, storage, startTidemarkCluster(t, storage)))
		})
	}
}

func addrsOf(nodes []*server.Server) (addrs []string) {
	for _, n := range nodes {
		addrs = append(addrs, n.Addr())
	}
	return addrs
}

func startKafkaCluster(t *testing.T) []string { return addrsOf(startKafkaNodes(t)) }

func startKafkaNodes(t *testing.T) []*server.Server {
	nodes, err := server.StartKafkaCluster(harness.Limited(t, 10*time.Minute), harness.Install, t.TempDir(), 3)
	for _, n := range nodes {
		t.Cleanup(func() { _ = n.Kill() })
	}
	require.NoError(t, err)
	return nodes
}

func startTidemarkCluster(t *testing.T, storage string, args ...string) []string {
	return addrsOf(startTidemarkNodes(t, storage, args...))
}

func startTidemarkNodes(t *testing.T, storage string, args ...string) (nodes []*server.Server) {
	ctx := harness.Limited(t, 3*time.Minute)
	c, err := cluster.Start(ctx, cluster.Options{Install: harness.Install, Binary: harness.Maker.Binary(), Dir: t.TempDir(), Args: append(args,
		"--store", "file://"+t.TempDir(), "--store.shared", fmt.Sprint("--diskless=", storage == "object"),
		"--offsets.topic.num.partitions=3", "--transaction.state.log.num.partitions=3",
		"--broker.session.timeout.ms=30s", "--replica.lag.time.max.ms=30s", "--auto.leader.rebalance.enable=false",
		"--topic-default=file.delete.delay.ms=0",                                          // as Kafka is started
		"--producer.id.expiration.check.interval.ms=1h", "--log.initial.task.delay.ms=1h", // the records' timestamps are old
	)})
	require.NoError(t, err)
	t.Cleanup(c.Close)
	for _, n := range c.Nodes {
		nodes = append(nodes, n.Server)
	}
	return nodes
}

// comparison sends requests to a cluster of the nodes 1 to 3. It records Kafka's answers, and holds Tidemark's against the record.
type comparison struct {
	*testing.T
	ctx     context.Context
	storage string
	addrs   []string
	client  *kgo.Client

	recorded strings.Builder
	kafkas   map[string]map[string]string // by question, then by field
}

func newComparison(t *testing.T, storage string, addrs []string) *comparison {
	c := &comparison{T: t, ctx: harness.Limited(t, 15*time.Minute), storage: storage, addrs: addrs}
	c.client = c.connect()
	if storage == "kafka" {
		return c
	}
	text, err := os.ReadFile(filepath.Join("testdata", "tools", "cluster.txt"))
	require.NoError(t, err)
	c.kafkas = map[string]map[string]string{}
	for block := range strings.SplitSeq(strings.TrimSpace(string(text)), "\n\n") {
		lines := strings.Split(block, "\n")
		c.kafkas[lines[0]] = map[string]string{}
		for _, line := range lines[1:] {
			field, value, _ := strings.Cut(line, " = ")
			c.kafkas[lines[0]][field] = value
		}
	}
	return c
}

func (c *comparison) connect(options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(c.addrs...), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MetadataMinAge(50*time.Millisecond))...)
	require.NoError(c, err)
	c.Cleanup(client.Close)
	return client
}

// Nodes learn of a change one after another. Kafka's are given the time before an answer is recorded; Tidemark's are asked again.
const (
	kafkaSettles    = 3 * time.Second
	tidemarkSettles = 20 * time.Second
)

// change sends a request once.
func (c *comparison) change(name string, node int32, req kmsg.Request) {
	c.compare(name, node, req, 0)
	c.settle()
}

func (c *comparison) settle() {
	if c.storage == "kafka" {
		<-time.After(kafkaSettles)
	}
}

// ask sends a request that changes nothing.
func (c *comparison) ask(name string, node int32, req kmsg.Request) {
	c.compare(name, node, req, tidemarkSettles)
}

// askAll is ask for each node.
func (c *comparison) askAll(name string, req kmsg.Request) {
	for node := int32(1); node <= 3; node++ {
		c.ask(fmt.Sprintf("%s, on node %d", name, node), node, req)
	}
}

func (c *comparison) compare(name string, node int32, req kmsg.Request, patience time.Duration) {
	name = kmsg.NameForKey(req.Key()) + " " + name
	for deadline := time.Now().Add(patience); ; <-time.After(50 * time.Millisecond) {
		resp, err := c.client.Broker(int(node)).Request(c.ctx, req)
		got := map[string]string{"failure": fmt.Sprint(err)}
		if err == nil {
			got = fieldsOf(c.T, resp)
		}
		if c.storage == "kafka" {
			c.record(name, got)
			return
		}
		wrong := c.undocumented(name, got)
		if len(wrong) == 0 {
			return
		}
		if time.Now().After(deadline) {
			c.Errorf("%s:\n%s", name, strings.Join(wrong, "\n"))
			return
		}
	}
}

func (c *comparison) record(name string, fields map[string]string) {
	fmt.Fprintln(&c.recorded, name)
	for _, field := range slices.Sorted(maps.Keys(fields)) {
		fmt.Fprintf(&c.recorded, "%s = %s\n", field, fields[field])
	}
	fmt.Fprintln(&c.recorded)
}

// undocumented describes the fields of an answer that differ from Kafka's, apart from the known differences.
func (c *comparison) undocumented(name string, got map[string]string) (wrong []string) {
	want, recorded := c.kafkas[name]
	require.True(c, recorded, "Kafka's answer to %q is missing: run the test with INTEROP_SERVER=kafka and -update", name)
	both := maps.Clone(want)
	maps.Copy(both, got)
	for _, field := range slices.Sorted(maps.Keys(both)) {
		if got[field] == want[field] {
			continue
		}
		known := slices.ContainsFunc(differences, func(d difference) bool {
			return (d.storage == "" || d.storage == c.storage) && regexp.MustCompile(d.fields).MatchString(name+": "+field)
		})
		if !known {
			wrong = append(wrong, fmt.Sprintf("%s: Kafka has %s, Tidemark %s", field, want[field], got[field]))
		}
	}
	return wrong
}

var (
	// Fields that are not compared: the version, which is in the test of versions, and text for people.
	ignoredFields = strings.Fields("Version UnknownTags ThrottleMillis ErrorMessage Documentation")
	// Fields of which only their presence is compared.
	arbitraryFields = strings.Fields("TopicID ClusterID ControllerID Host Port Dir TotalBytes UsableBytes ProducerID StartTimestamp")
	// Fields that name an element of a list.
	keyFields = strings.Fields("Name Topic Partition NodeID Group TransactionalID ResourceName Key User")
	// Lists of numbers in no particular order.
	unorderedFields = strings.Fields("ISR Partitions")
)

// fieldsOf flattens an answer. The lines of a setting are joined, and null and empty lists are the same.
func fieldsOf(t *testing.T, resp kmsg.Response) map[string]string {
	text, err := json.Marshal(resp)
	require.NoError(t, err)
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	var tree any
	require.NoError(t, decoder.Decode(&tree))
	fields := map[string]string{}
	flatten(fields, "", "", tree)
	return fields
}

func flatten(fields map[string]string, path, name string, value any) {
	object, isObject := value.(map[string]any)
	list, isList := value.([]any)
	switch text := fmt.Sprint(value); {
	case slices.Contains(ignoredFields, name) || value == nil || (isList && len(list) == 0):
	case slices.Contains(arbitraryFields, name):
		fields[path] = fmt.Sprint("set: ", (text != "-1" && strings.Trim(text, "[0 ]") != "") || (name == "ProducerID" && text == "0"))
	case isObject && name == "Configs":
		maps.DeleteFunc(object, func(field string, _ any) bool { return field == "Name" || slices.Contains(ignoredFields, field) })
		fields[path] = strings.NewReplacer("map", "", " UnknownTags:map[]", "").Replace(fmt.Sprint(object))
	case isObject:
		for field, inner := range object {
			flatten(fields, strings.TrimPrefix(path+"."+field, "."), field, inner)
		}
	case isList && strings.HasPrefix(text, "[map["):
		for i, element := range list {
			flatten(fields, fmt.Sprintf("%s[%s]", path, keyOf(element.(map[string]any), i)), name, element)
		}
	case isList && slices.Contains(unorderedFields, name):
		slices.SortFunc(list, func(a, b any) int { return strings.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
		fields[path] = fmt.Sprint(list)
	default:
		fields[path] = fmt.Sprintf("%q", text)
	}
}

func keyOf(element map[string]any, position int) string {
	for _, field := range keyFields {
		if key := element[field]; key != nil {
			return fmt.Sprint(key)
		}
	}
	return fmt.Sprint("#", position)
}
