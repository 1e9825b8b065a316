package command

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/testing/ports"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
)

// restoreModel is a single node that goes through the procedures of recovery.md and import.md, while its clients keep running.
type restoreModel struct {
	t       *testing.T
	random  *rand.Rand
	clients *modelClients

	deployment                   deployment
	config, data, copied, backup string
	kafka, flight, web           string
	serverLog                    *lockedBuffer
	stopServer                   func() int
}

type procedure struct {
	name string
	run  func(*restoreModel)
}

// deployment is where a node has its object store and its metadata.
type deployment string

const (
	allOnOneDisk deployment = "one disk"
	withOwnStore deployment = "store"
	withEtcd     deployment = "etcd" // and its own store
)

func (d deployment) procedures() []procedure {
	if d == withEtcd {
		return []procedure{
			{"lost etcd with a backup", (*restoreModel).restoreEtcd},
			{"lost etcd without a backup", (*restoreModel).recoverEtcd},
			{"a lost cluster", (*restoreModel).recoverCluster},
		}
	}
	all := []procedure{
		{"a copy of the data directory", (*restoreModel).restoreCopy},
		{"a copy of one partition", (*restoreModel).restorePartition},
		{"a backup of the metadata", (*restoreModel).restoreBackup},
		{"lost metadata without a backup", (*restoreModel).recoverMetadata},
		{"a corrupt record", (*restoreModel).repairLog},
		{"an import", (*restoreModel).importKafka},
		{"a mirror", (*restoreModel).cutOver},
	}
	if d == withOwnStore {
		all = append(all, procedure{"a lost node", (*restoreModel).recoverNode})
	}
	return all
}

func TestEveryProcedureOfTheManualKeepsWhatIsAcknowledgedAfterIt(t *testing.T) {
	for seed := range sweep.Seeds(t, sweep.Count(1, 3)) {
		for _, d := range []deployment{allOnOneDisk, withOwnStore, withEtcd} {
			t.Run(fmt.Sprintf("seed=%d,%s", seed, d), func(t *testing.T) {
				t.Parallel() // it mostly waits for its paced writers
				m, procedures := newRestoreModel(t, seed, d), d.procedures()
				for _, i := range m.random.Perm(len(procedures)) {
					t.Log(procedures[i].name)
					procedures[i].run(m)
					m.check()
				}
			})
		}
	}
}

func newRestoreModel(t *testing.T, seed uint64, d deployment) *restoreModel {
	root := t.TempDir()
	m := &restoreModel{
		t: t, random: rand.New(rand.NewPCG(seed, 0)), clients: newModelClients(), deployment: d,
		copied: filepath.Join(root, "copy"), backup: filepath.Join(root, "backup.meta"),
	}
	m.startNewServer()
	m.ask("topic", "create", "events", "--partitions", "2")
	m.startClients()
	m.check()
	return m
}

func (m *restoreModel) startNewServer() {
	root := m.t.TempDir()
	m.data, m.config = filepath.Join(root, "data"), filepath.Join(root, "tidemark.yaml")
	m.kafka, m.flight, m.web = unusedAddress(m.t), unusedAddress(m.t), unusedAddress(m.t)
	settings := fmt.Sprintf("data-dir: %s\n", m.data)
	if m.deployment != allOnOneDisk {
		settings += fmt.Sprintf("store: file://%s\n", m.t.TempDir())
	}
	if m.deployment == withEtcd {
		done(m.t, "", "cluster", "init", "--nodes", "127.0.0.1", "--out", filepath.Join(root, "cluster")) // for its certificates
		settings += fmt.Sprintf("store.shared: true\netcd-voters: [1=%s]\nmeta-cacert: %[2]s-ca.pem\nmeta-cert: %[2]s.pem\nmeta-key: %[2]s.pem\n",
			unusedAddress(m.t), filepath.Join(root, "cluster", "127.0.0.1", "etcd"))
	}
	require.NoError(m.t, os.WriteFile(m.config, []byte(settings), 0o600))
	m.start()
}

func (m *restoreModel) registry() string { return "http://" + m.web + "/registry" }

func (m *restoreModel) startClients() {
	// Records whose delivery a stop has cut off come again only when their lock expires.
	m.ask("group", "config", "workers", "--config", "share.auto.offset.reset=earliest", "--config", "share.record.lock.duration.ms=3000")
	m.clients.start(m.kafka, m.registry())
	m.t.Cleanup(m.clients.abort)
	m.awaitWrites(1)
	done(m.t, "", "ingest", "create", "events", "--flight", m.flight)
}

// unusedAddress is for a server that has to keep its address when it restarts. The next port is unused too, as etcd needs it.
func unusedAddress(t *testing.T) string {
	address, err := ports.Reserve(2)
	require.NoError(t, err)
	return address
}

func (m *restoreModel) start() {
	_, m.serverLog, m.stopServer = serving(m.t,
		"--config", m.config, "--kafka-listen", m.kafka, "--flight-listen", m.flight, "--http-listen", m.web, "--postgres-listen", "off",
		"--sql=false", "--offsets.topic.num.partitions", "1", "--transaction.state.log.num.partitions", "1",
		"--group.initial.rebalance.delay.ms", "0",
	)
}

// stop waits for a random number of writes first. It returns the events that are on the disk.
func (m *restoreModel) stop() map[modelEvent]int32 {
	m.awaitWrites(1 + m.random.IntN(15))
	require.Equal(m.t, ExitOK, m.stopServer())
	return m.clients.endLife()
}

// awaitWrites returns once each writer has had some more acknowledgements.
func (m *restoreModel) awaitWrites(more int) {
	_, _, before := m.clients.acknowledged()
	require.Eventually(m.t, func() bool {
		_, _, now := m.clients.acknowledged()
		return now >= before+more
	}, patience, 10*time.Millisecond, "the writers make no progress")
}

func (m *restoreModel) ask(args ...string) string {
	return done(m.t, "", append(args, "--server", m.kafka)...)
}

func (m *restoreModel) execute(args ...string) string {
	return done(m.t, "", append(args, "--config", m.config, "--execute")...)
}

func (m *restoreModel) replace(to, from string) {
	require.NoError(m.t, os.RemoveAll(to))
	require.NoError(m.t, os.CopyFS(to, os.DirFS(from)))
}

// copyAndGoOn leaves the server stopped, and returns whether an event is newer than the copy. All readers are beyond the copy by then.
func (m *restoreModel) copyAndGoOn() (isNewer func(modelEvent) bool) {
	inCopy := m.stop()
	m.replace(m.copied, m.data)
	m.start()
	m.check()
	m.stop()
	return func(event modelEvent) bool {
		_, isCopied := inCopy[event]
		return !isCopied
	}
}

func (m *restoreModel) restoreCopy() {
	isNewer := m.copyAndGoOn()
	m.replace(m.data, m.copied)
	m.clients.forget(func(event modelEvent, _ int32) bool { return isNewer(event) })
	m.startAndConfirm(m.execute("recover", "--from-copy"))
}

func (m *restoreModel) restorePartition() {
	isNewer := m.copyAndGoOn()
	m.replace(filepath.Join(m.data, "events-0"), filepath.Join(m.copied, "events-0"))
	require.NoError(m.t, os.Remove(filepath.Join(m.data, ".kafka_cleanshutdown")))
	m.clients.forget(func(event modelEvent, partition int32) bool { return partition == 0 && isNewer(event) })
	m.start()
}

func (m *restoreModel) restoreBackup() {
	done(m.t, "", "backup", m.backup, "--config", m.config)
	m.stop()
	require.NoError(m.t, os.Remove(filepath.Join(m.data, "metadata.db")))
	m.startAndConfirm(m.execute("restore", m.backup))
}

func (m *restoreModel) recoverMetadata() {
	m.stop()
	require.NoError(m.t, os.Remove(filepath.Join(m.data, "metadata.db")))
	m.startAndConfirm(m.execute("recover"))
}

func (m *restoreModel) recoverNode() {
	m.stop()
	require.NoError(m.t, os.RemoveAll(m.data))
	m.clients.forget(func(modelEvent, int32) bool { return true })
	m.startAndConfirm(m.execute("recover"))
}

func (m *restoreModel) restoreEtcd() {
	done(m.t, "", "backup", m.backup, "--config", m.config)
	m.stop()
	m.refillEtcd("restore", m.backup)
}

func (m *restoreModel) recoverEtcd() {
	m.stop()
	m.refillEtcd("recover")
}

func (m *restoreModel) recoverCluster() {
	m.stop()
	require.NoError(m.t, os.RemoveAll(m.data))
	m.clients.forget(func(modelEvent, int32) bool { return true })
	m.refillEtcd("recover")
}

// refillEtcd runs a command against an empty etcd, and starts the node.
func (m *restoreModel) refillEtcd(command ...string) {
	require.NoError(m.t, os.RemoveAll(filepath.Join(m.data, "tidemark-etcd")))
	out, _, stopEtcd := background(m.t, "etcd", "run", "--config", m.config)
	out.waitFor(m.t, "ready\n")
	report := m.execute(command...)
	require.Equal(m.t, ExitOK, stopEtcd())
	m.startAndConfirm(report)
}

// repairLog corrupts a record that the last check has found.
func (m *restoreModel) repairLog() {
	_, fresh, _ := m.clients.acknowledged()
	corrupt := fresh[0]
	directory := filepath.Join(m.data, fmt.Sprint("events-", m.stop()[corrupt]))
	segments, err := filepath.Glob(filepath.Join(directory, "*.log"))
	require.NoError(m.t, err)
	for _, segment := range segments {
		content, err := os.ReadFile(segment)
		require.NoError(m.t, err)
		if at := bytes.Index(content, fmt.Appendf(nil, `"name":%q`, corrupt.Name)); at >= 0 {
			flipAt(m.t, segment, at)
		}
	}
	require.Contains(m.t, done(m.t, "", "log", "repair", directory, "--apply"), "1 repaired")
	m.clients.forget(func(event modelEvent, _ int32) bool { return event == corrupt })
	m.start()
}

// cutOver moves the clients to a new server. A mirror copies no table, so that server ingests the topic from its start.
func (m *restoreModel) cutOver() {
	source, sourceRegistry, stopSource := m.kafka, m.registry(), m.stopServer
	m.startNewServer()
	m.ask("mirror", "create", "old", "--from", source, "--topics", "events", "--schemas-from", sourceRegistry)
	m.awaitWrites(1 + m.random.IntN(15))
	m.clients.finish()
	m.ask("mirror", "promote", "old")
	m.ask("mirror", "delete", "old")
	require.Equal(m.t, ExitOK, stopSource())
	m.startClients()
}

func (m *restoreModel) importKafka() {
	m.stop()
	done(m.t, "", "import", "kafka-dir", kafkaDir(m.t), "--data-dir", m.data, "--execute")
	m.start()
}

// startAndConfirm ends the suspension of deletion, if the report of a command has announced one.
func (m *restoreModel) startAndConfirm(report string) {
	m.start()
	if strings.Contains(report, "deletion is suspended") {
		m.ask("cluster", "alter", "--unset", "tidemark.deletion.suspended")
	}
}

// check waits until the log is longer than any that was lost, since only then can a stale position skip records without an error.
func (m *restoreModel) check() {
	m.awaitWrites(20)
	kept, fresh, _ := m.clients.acknowledged()
	for _, kind := range []string{"group", "share"} {
		require.EventuallyWithT(m.t, func(t *assert.CollectT) {
			require.Empty(t, m.clients.unread(kind, fresh))
		}, patience, 50*time.Millisecond, "the %s misses records", kind)
	}
	isIngested := assert.EventuallyWithT(m.t, func(t *assert.CollectT) {
		table := tidemark(m.t, "", "read", "events", "--columns", "name,schema,schema_id", "--format", "jsonl", "--flight", m.flight)
		require.Equal(t, ExitOK, table.Code, table.Err)
		rows := countEvents(table.Out)
		for _, event := range fresh {
			require.Equal(t, 1, rows[event], "rows of %v", event)
		}
		for event := range kept {
			require.Equal(t, 1, rows[event], "rows of the older %v", event)
		}
	}, patience, 100*time.Millisecond)
	if !isIngested {
		m.t.Fatal(m.describeIngestion())
	}

	records := countEvents(m.ask("consume", "events", "--until-end"))
	for event := range kept {
		require.Equal(m.t, 1, records[event], "records of %v", event)
	}
	schemas := map[int32]string{}
	for event := range kept {
		if _, isKnown := schemas[event.SchemaID]; !isKnown {
			name, err := m.clients.schemaName(within(m.t), event.SchemaID)
			require.NoError(m.t, err, "the schema of %v", event)
			schemas[event.SchemaID] = name
		}
		require.Equal(m.t, event.Schema, schemas[event.SchemaID])
	}
	for event := range m.clients.everRead() {
		if name, isKnown := schemas[event.SchemaID]; isKnown {
			require.Equal(m.t, event.Schema, name, "the id of a lost record's schema went to another")
		}
	}
}

// describeIngestion returns what may explain a missing row. The ingestion, unlike the groups, waits for open transactions.
func (m *restoreModel) describeIngestion() string {
	ingestion := tidemark(m.t, "", "ingest", "describe", "events", "--flight", m.flight)
	hanging := tidemark(m.t, "", "txn", "list", "--hanging", "--server", m.kafka)
	return strings.Join([]string{ingestion.Out, ingestion.Err, hanging.Out, hanging.Err, m.serverLog.String()}, "\n")
}

func countEvents(lines string) map[modelEvent]int {
	counts := map[modelEvent]int{}
	for line := range strings.Lines(lines) {
		counts[decodeEvent([]byte(line))]++
	}
	return counts
}
