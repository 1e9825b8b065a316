package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/testing/ledger"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
)

const restartPartitions = 3

// restarts is a cluster under transactions of Java, librdkafka and franz-go, which write to a plain and a compacted topic.
type restarts struct {
	*fixture
	txns        *ledger.Transactions
	truncations int
}

// INTEROP_RESTARTS sets the number of rounds. A node is often away for longer than delete.retention.ms.
func TestReplicasAreCompactedAndEqualAfterRestartsAndKillsUnderTransactions(t *testing.T) {
	rounds, err := strconv.Atoi(cmp.Or(os.Getenv("INTEROP_RESTARTS"), "20"))
	require.NoError(t, err)
	r := &restarts{fixture: prepare(t, Options{Args: slices.Concat(quickTimeouts, []string{
		"--sql=false", "--log.cleaner.backoff.ms=500",
		"--topic-default", "segment.ms=1000", "--topic-default", "min.cleanable.dirty.ratio=0.01", "--topic-default", "delete.retention.ms=3000",
	})}).startAll()}
	partitions := fmt.Sprint("--partitions=", restartPartitions)
	r.cli("", "topic", "create", "plain", partitions, "--config", "segment.ms=3600000")
	r.cli("", "topic", "create", "keyed", partitions, "--config", "cleanup.policy=compact")
	servers := strings.Join(r.Addrs(), ",")
	r.txns = ledger.StartTransactions(ledger.TxnOptions{
		Addrs: r.Addrs(), Topic: "plain", Compacted: "keyed", Partitions: restartPartitions, Writers: 1,
		Peers: []ledger.TxnPeer{
			func(id string) *exec.Cmd { return install.JavaProgram("kafka/LedgerWriter.java", servers, id) },
			func(id string) *exec.Cmd { return install.Python("kafka/confluent_ledger_writer.py", servers, id) },
		},
	})
	defer r.txns.Stop()
	r.progress()

	rng := rand.New(rand.NewPCG(sweep.Seed(t), 0))
	faults := []func(*Node){r.killAhead, r.restart, r.stayAway, r.killTwo, r.killAll}
	for round := range rounds {
		n := r.Nodes[rng.IntN(len(r.Nodes))]
		faults[round%len(faults)](n)
		r.progress()
		t.Logf("%s: round %d, node %d", time.Now().Format("15:04:05.0"), round+1, n.ID)
	}
	r.killAhead(r.leader("keyed")) // no restart follows, which would hide what this one leaves behind
	r.progress()

	require.Empty(t, r.txns.Finish(r.ctx))
	r.requireEqualReplicas()
	require.Contains(t, r.cli("", "cluster"), "healthy")
	for _, n := range r.Nodes {
		r.inspectOutput(n)
	}
	t.Logf("replicas were truncated %d times", r.truncations)
}

func (r *restarts) progress() {
	r.t.Helper()
	r.must(r.txns.WaitCommits(r.ctx, 10))
}

// inspectOutput is called once for each process of a node.
func (r *restarts) inspectOutput(n *Node) {
	require.NotContains(r.t, n.Output(), "compaction failed")
	r.truncations += strings.Count(n.Output(), "truncated records")
}

func (r *restarts) startAgain(nodes ...*Node) {
	for _, n := range nodes {
		r.inspectOutput(n)
	}
	r.must(r.Start(r.ctx, nodes...))
}

func (r *restarts) restart(n *Node) {
	r.must(n.Stop(r.ctx))
	r.startAgain(n)
}

// killAhead kills a node that has written what its followers have not fetched.
func (r *restarts) killAhead(n *Node) {
	signal := func(s syscall.Signal) {
		for _, other := range r.others(n) {
			r.must(syscall.Kill(other.PID(), s))
		}
	}
	direct := r.client(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.DisableIdempotentWrite(), kgo.RequiredAcks(kgo.LeaderAck()),
		kgo.ProducerLinger(0), kgo.RecordRetries(0))
	defer direct.Close()
	r.tick(direct)
	signal(syscall.SIGSTOP)
	for range 3 { // a fetch that is waiting takes the first
		for p := range int32(restartPartitions) {
			direct.Produce(r.ctx, tickRecord(p), nil)
		}
		time.Sleep(100 * time.Millisecond)
	}
	r.must(n.Kill())
	signal(syscall.SIGCONT)
	r.awaitFailover(n)
	r.progress()
	r.startAgain(n)
}

// stayAway keeps a node down while the others compact the markers and tombstones that it has missed.
func (r *restarts) stayAway(n *Node) {
	r.must(n.Kill())
	for end := time.Now().Add(8 * time.Second); time.Now().Before(end); {
		r.progress()
	}
	r.startAgain(n)
}

// killTwo leaves one node below min.insync.replicas, and restarts that too.
func (r *restarts) killTwo(n *Node) {
	for _, other := range r.others(n) {
		r.must(other.Kill())
		time.Sleep(2 * time.Second)
	}
	r.must(n.Stop(r.ctx))
	r.startAgain(r.Nodes...)
}

func (r *restarts) killAll(*Node) {
	for _, n := range r.Nodes {
		r.must(n.Kill())
	}
	r.startAgain(r.Nodes...)
}

// tickRecord is a record of the compacted topic that the ledger ignores.
func tickRecord(partition int32) *kgo.Record {
	return &kgo.Record{Topic: "keyed", Partition: partition, Key: []byte(ledger.ForeignKey), Value: []byte{}}
}

// tick writes to each partition of the compacted topic, so that its segments roll and another pass is due.
func (r *restarts) tick(producer *kgo.Client) {
	for p := range int32(restartPartitions) {
		_ = producer.ProduceSync(r.ctx, tickRecord(p)) // a lost tick only delays a pass
	}
}

func (r *restarts) requireEqualReplicas() {
	ends, err := r.admin.ListEndOffsets(r.ctx, "plain", "keyed")
	r.must(errors.Join(err, ends.Error()))
	producer := r.client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	require.EventuallyWithT(r.t, func(c *assert.CollectT) {
		r.tick(producer)
		for topic, partitions := range ends {
			for p, end := range partitions {
				name := fmt.Sprint(topic, "-", p)
				first := readReplica(c, filepath.Join(r.Nodes[0].DataDir(), name), end.Offset)
				require.NotEmpty(c, first, name)
				for _, n := range r.Nodes[1:] {
					other := readReplica(c, filepath.Join(n.DataDir(), name), end.Offset)
					require.True(c, slices.Equal(first, other), "%s has %d records on node 1, and %d on node %d", name, len(first), len(other), n.ID)
				}
				if topic == "keyed" {
					requireCompacted(c, name, first)
				}
			}
		}
	}, 2*time.Minute, time.Second)
}

// storedRecord is a record or a marker in a replica's files.
type storedRecord struct {
	offset                int64
	leaderEpoch           int32
	key, value            string
	isMarker, isTombstone bool
}

// readReplica returns the records below an offset. It may fail while a pass replaces the files.
func readReplica(t require.TestingT, dir string, end int64) (stored []storedRecord) {
	segments, err := filepath.Glob(filepath.Join(dir, "*.log"))
	require.NoError(t, err)
	for _, segment := range segments {
		data, err := os.ReadFile(segment)
		require.NoError(t, err)
		for len(data) > 0 {
			var b batch.Batch
			b, data, err = batch.Next(data)
			require.NoError(t, err, segment)
			if b.BaseOffset() >= end {
				return stored
			}
			records := b.Records(batch.Limits{})
			for records.Next() {
				r := records.Record()
				stored = append(stored, storedRecord{
					offset: r.Offset, leaderEpoch: b.LeaderEpoch(), key: string(r.Key), value: string(r.Value),
					isMarker: b.Attributes().Control(), isTombstone: r.Value == nil,
				})
			}
			require.NoError(t, records.Err(), segment)
			records.Close()
		}
	}
	return stored
}

// requireCompacted expects each key once, no tombstone, and about as many markers as there are transactions with a record left.
func requireCompacted(t require.TestingT, name string, stored []storedRecord) {
	const markersOfLastEpochs = 10
	keys, markers := map[string]bool{}, 0
	for _, r := range stored {
		if r.isMarker {
			markers++
			continue
		}
		require.False(t, keys[r.key] || r.isTombstone, "%s still has %+v", name, r)
		keys[r.key] = true
	}
	require.LessOrEqual(t, markers, len(keys)+markersOfLastEpochs, name)
}
