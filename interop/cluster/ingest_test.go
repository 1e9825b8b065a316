package cluster

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// event is a record of the ingestion tests. N is unique.
type event struct {
	N, Key    int64
	Extra     *int64 `json:",omitempty"`
	Partition int32  `json:"_partition,omitempty"`
	Offset    int64  `json:"_offset,omitempty"`
}

// eventSchemas are two versions of an Avro schema: the second widens Key and adds Extra. Its default is null, as in the rows
// that were stored before it, so that a row does not depend on when it was read.
var eventSchemas = []string{
	`{"type":"record","name":"E","fields":[{"name":"N","type":"long"},{"name":"Key","type":"int"}]}`,
	`{"type":"record","name":"E","fields":[{"name":"N","type":"long"},{"name":"Key","type":"long"},{"name":"Extra","type":["null","long"],"default":null}]}`,
}

func (f *fixture) register(subject, schema string) uint32 {
	body, _ := json.Marshal(map[string]string{"schema": schema})
	url := "http://" + f.Nodes[0].HTTPAddr() + "/registry/subjects/" + subject + "/versions"
	response, err := (&http.Client{Timeout: time.Minute}).Post(url, "application/json", strings.NewReader(string(body)))
	f.must(err)
	defer func() { _ = response.Body.Close() }()
	require.Equal(f.t, http.StatusOK, response.StatusCode)
	var answer struct{ ID uint32 }
	f.must(json.NewDecoder(response.Body).Decode(&answer))
	return answer.ID
}

// tables runs a command at the Flight listeners of some nodes.
func (f *fixture) tables(nodes []*Node, args ...string) string {
	f.t.Helper()
	var addresses []string
	for _, n := range nodes {
		addresses = append(addresses, n.FlightAddr())
	}
	return f.cli("", append(args, "--flight", strings.Join(addresses, ","))...)
}

func (f *fixture) ingestion(nodes []*Node, name string) (i protocol.Ingestion) {
	f.must(json.Unmarshal([]byte(f.tables(nodes, "ingest", "describe", name, "--output", "json")), &i))
	return i
}

func (f *fixture) awaitIngested(names ...string) {
	for _, name := range names {
		f.eventually(name+" catches up", func() bool {
			i := f.ingestion(f.Nodes, name)
			return i.Lag == 0 && !slices.ContainsFunc(i.Partitions, func(p protocol.IngestionPartition) bool { return p.End < 0 })
		})
	}
}

func readRows[T any](f *fixture, table string) (rows []T) {
	for line := range strings.Lines(f.tables(f.Nodes, "read", table, "--format", "jsonl")) {
		var row T
		f.must(json.Unmarshal([]byte(line), &row))
		rows = append(rows, row)
	}
	return rows
}

// eventLedger is what transactional producers were told about their events.
type eventLedger struct {
	next, commits atomic.Int64
	evolved       atomic.Bool

	mu                 sync.Mutex
	committed, aborted []int64
}

// produce commits and aborts transactions of Avro, JSON and a few records of neither, until ctx ends.
func (l *eventLedger) produce(ctx context.Context, f *fixture, id string, schemas []uint32) {
	for ctx.Err() == nil {
		client, err := kgo.NewClient(append(f.options(), kgo.TransactionalID(id), kgo.DefaultProduceTopic("events"))...)
		for err == nil && ctx.Err() == nil {
			err = l.transact(f.ctx, client, schemas)
			time.Sleep(20 * time.Millisecond) // paces the load
		}
		client.Close()
	}
}

func (l *eventLedger) transact(ctx context.Context, client *kgo.Client, schemas []uint32) error {
	var records []*kgo.Record
	var numbers []int64
	for range 1 + rand.N(30) {
		e := event{N: l.next.Add(1), Key: rand.Int64N(20)}
		version := 0
		if l.evolved.Load() && rand.N(2) == 0 {
			version, e.Extra = 1, new(-e.N)
		}
		value, _ := json.Marshal(e)
		record := &kgo.Record{Key: fmt.Append(nil, e.Key), Headers: []kgo.RecordHeader{{Key: "event", Value: value}}}
		switch {
		case e.N%50 == 0:
			record.Value = []byte("garbage")
		case e.N%3 == 0:
			record.Value = value
		default:
			record.Value = binary.AppendVarint(binary.AppendVarint(binary.BigEndian.AppendUint32([]byte{0}, schemas[version]), e.N), e.Key)
			if e.Extra != nil {
				record.Value = binary.AppendVarint(record.Value, 1) // the branch of the union
				record.Value = binary.AppendVarint(record.Value, *e.Extra)
			}
		}
		records, numbers = append(records, record), append(numbers, e.N)
	}
	if err := client.BeginTransaction(); err != nil {
		return err
	}
	if err := client.ProduceSync(ctx, records...).FirstErr(); err != nil {
		return err
	}
	commit := rand.N(4) > 0
	if err := client.EndTransaction(ctx, kgo.TransactionEndTry(commit)); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if commit {
		l.committed = append(l.committed, numbers...)
		l.commits.Add(1)
	} else {
		l.aborted = append(l.aborted, numbers...)
	}
	return nil
}

// committedEvents reads a topic as a consumer does, after ending each partition with a record of its own.
func (f *fixture) committedEvents(partitions int32) (events []event) {
	producer := f.client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	for p := range partitions {
		f.must(producer.ProduceSync(f.ctx, &kgo.Record{Topic: "events", Partition: p, Key: []byte("-1")}).FirstErr())
	}
	consumer := f.client(kgo.ConsumeTopics("events"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	for partitions > 0 {
		fetches := consumer.PollFetches(f.ctx)
		f.must(f.ctx.Err())
		for _, r := range fetches.Records() {
			if r.Value == nil {
				partitions--
				continue
			}
			e := event{Partition: r.Partition, Offset: r.Offset}
			f.must(json.Unmarshal(r.Headers[0].Value, &e))
			events = append(events, e)
		}
	}
	return events
}

// database produces Debezium's events to the topic "changes", and knows how often each key has changed since its last truncation.
type database struct {
	lsn    int64
	counts map[int64]int64
}

// change produces inserts with truncations among them, one partition after the other.
func (d *database) change(f *fixture) {
	const partitions = 3
	var records [partitions][]*kgo.Record
	for i := range 200 {
		key, op := rand.Int64N(20), "c"
		d.lsn++
		d.counts[key]++
		if i%40 == 20 {
			op = "t"
			clear(d.counts)
		}
		value := fmt.Appendf(nil, `{"op":%q,"source":{"connector":"postgresql","ts_ms":1,"lsn":%d},"after":{"Key":%d,"N":1}}`, op, d.lsn, key)
		records[key%partitions] = append(records[key%partitions], &kgo.Record{Topic: "changes", Partition: int32(key % partitions), Value: value})
	}
	producer := f.client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	for _, p := range rand.Perm(partitions) {
		f.must(producer.ProduceSync(f.ctx, records[p]...).FirstErr())
	}
}

func TestIngestionStoresEachCommittedRecordOnceThroughKillsAndAStaleOwner(t *testing.T) {
	f := prepare(t, Options{Store: true}).startAll()
	f.cli("", "topic", "create", "events", "--partitions=4")
	schemas := []uint32{f.register("events-value", eventSchemas[0]), f.register("events-value", eventSchemas[1])}
	f.tables(f.Nodes, "ingest", "create", "log", "--topic=events", "--buckets=3", "--include=partition,offset", "--schema=N int64, Key int32")
	f.tables(f.Nodes, "ingest", "create", "sums", "--topic=events", "--buckets=3", "--primary-key=Key", "--aggregate=N=sum", "--schema=N int64, Key int64")
	f.cli("", "topic", "create", "changes", "--partitions=3")
	f.tables(f.Nodes, "ingest", "create", "changes", "--buckets=3", "--primary-key=Key", "--aggregate=N=sum")
	db := database{counts: map[int64]int64{}}

	var l eventLedger
	var producers sync.WaitGroup
	ctx, stop := context.WithCancel(f.ctx)
	defer producers.Wait()
	defer stop()
	for _, id := range []string{"a", "b"} {
		producers.Go(func() { l.produce(ctx, f, id, schemas) })
	}
	progress := func(nodes []*Node, name string) {
		commits, records := l.commits.Load(), f.ingestion(nodes, name).Records
		f.eventually("records are ingested", func() bool { return l.commits.Load() > commits+5 && f.ingestion(nodes, name).Records > records })
	}
	owner := func(name string) (*Node, []*Node) {
		n := f.Nodes[f.ingestion(f.Nodes, name).Node-1]
		return n, slices.DeleteFunc(slices.Clone(f.Nodes), func(other *Node) bool { return other == n })
	}

	progress(f.Nodes, "log")
	killed, others := owner("log")
	db.change(f)
	f.must(killed.Kill())
	l.evolved.Store(true)
	f.awaitFailover(killed)
	progress(others, "log")
	f.must(f.Start(f.ctx, killed))

	progress(f.Nodes, "sums")
	frozen, others := owner("sums")
	db.change(f)
	f.must(syscall.Kill(frozen.PID(), syscall.SIGSTOP))
	f.awaitFailover(frozen)
	progress(others, "sums")
	f.must(syscall.Kill(frozen.PID(), syscall.SIGCONT))
	f.must(f.AwaitHealthy(f.ctx))
	progress(f.Nodes, "sums")
	stop()
	producers.Wait()
	for _, id := range []string{"a", "b"} { // ends what a failed producer left open
		_, _, err := f.client(kgo.TransactionalID(id)).ProducerID(f.ctx)
		f.must(err)
	}

	events := f.committedEvents(4)
	f.awaitIngested("log", "sums", "changes")
	counted := map[int64]int64{}
	for _, e := range readRows[event](f, "changes") {
		counted[e.Key] = e.N
	}
	require.Equal(t, db.counts, counted)
	type position struct{ Partition, Offset int64 }
	good, bad, sums, seen := map[int32][]event{}, []position{}, map[int64]int64{}, map[int64]bool{}
	for _, e := range events {
		seen[e.N] = true
		if e.N%50 == 0 {
			bad = append(bad, position{int64(e.Partition), e.Offset})
			continue
		}
		good[e.Partition] = append(good[e.Partition], e)
		sums[e.Key] += e.N
	}
	require.False(t, slices.ContainsFunc(l.committed, func(n int64) bool { return !seen[n] }), "a committed event is missing")
	require.False(t, slices.ContainsFunc(l.aborted, func(n int64) bool { return seen[n] }), "an aborted event is visible")
	logged, summed := map[int32][]event{}, map[int64]int64{}
	for _, e := range readRows[event](f, "log") {
		if e.N != 0 { // not the tombstone that ends its partition
			logged[e.Partition] = append(logged[e.Partition], e)
		}
	}
	for _, e := range readRows[event](f, "sums") {
		summed[e.Key] = e.N
	}
	require.Equal(t, good, logged)
	require.Equal(t, sums, summed)
	require.ElementsMatch(t, bad, readRows[position](f, "log_errors"))
	require.ElementsMatch(t, bad, readRows[position](f, "sums_errors"))
	t.Logf("%d events, %d aborted", len(events), len(l.aborted))
}

func TestIngestionEndsWithATopicWhosePartitionsAreOnAllNodes(t *testing.T) {
	f := prepare(t, Options{Store: true}).startAll()
	const partitions = 6
	producer := f.client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	for i, n := range f.Nodes {
		name := fmt.Sprint("events", i)
		f.cli("", "topic", "create", name, fmt.Sprint("--partitions=", partitions))
		f.tables(f.Nodes, "ingest", "create", name)
		for p := range int32(partitions) {
			f.must(producer.ProduceSync(f.ctx, &kgo.Record{Topic: name, Partition: p, Value: []byte(`{"N":1}`)}).FirstErr())
		}
		f.awaitIngested(name)
		f.cli("", "topic", "delete", name, "--yes")
		f.eventually(name+" ends", func() bool { return f.ingestion([]*Node{n}, name).State == protocol.IngestionEnded })
		require.Len(t, readRows[event](f, name), partitions)
	}
}

func TestIngestionGoesOnAfterRecoveryFromTheStoreAlsoWithALostTopic(t *testing.T) {
	f := prepare(t, Options{Store: true}).startAll()
	f.cli("", "topic", "create", "kept", "--partitions=1", "--config", "tidemark.storage=object")
	f.cli("", "topic", "create", "lost", "--partitions=1")
	for _, name := range []string{"kept", "lost"} {
		f.cli(`{"N":1}`+"\n", "produce", name)
		f.tables(f.Nodes, "ingest", "create", name, "--wait")
	}
	f.tables(f.Nodes, "ingest", "pause", "lost") // which saves its progress
	f.tables(f.Nodes, "ingest", "resume", "lost")
	for _, name := range []string{"kept", "lost"} { // the rows are stored, and most likely not the progress
		f.cli(`{"N":2}`+"\n", "produce", name)
		f.eventually("the row is stored", func() bool { return len(readRows[event](f, name)) == 2 })
	}
	f.cli("", "topic", "create", "later", "--config", "tidemark.storage=object") // which saves the catalog
	f.loseAllButTheStore()
	f.followManual(1, f.Nodes[0].DataDir())
	f.must(f.Start(f.ctx, f.Nodes...))

	f.cli(`{"N":3}`+"\n", "produce", "kept")
	f.awaitIngested("kept")
	require.Equal(t, []event{{N: 1}, {N: 2}, {N: 3}}, readRows[event](f, "kept"))

	f.cli(`{"N":3}`+"\n"+`{"N":4}`+"\n"+`{"N":5}`+"\n", "produce", "lost")
	f.eventually("the new rows are stored", func() bool { return len(readRows[event](f, "lost")) >= 5 })
	require.Equal(t, []event{{N: 1}, {N: 2}, {N: 3}, {N: 4}, {N: 5}}, readRows[event](f, "lost"))
}
