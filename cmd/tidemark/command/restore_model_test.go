package command

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/testing/sweep"
)

// restoreModel takes a server through the procedures of recovery.md and import.md, while its clients keep running.
type restoreModel struct {
	t          *testing.T
	random     *rand.Rand
	deployment deployment
	clients    *modelClients
	// modelServer is the one that the clients use.
	*modelServer
	// mayLackSchema has the events whose schemas a procedure is said to lose.
	mayLackSchema map[modelEvent]bool
}

type procedure struct {
	name string
	run  func(*restoreModel)
}

var (
	copyOfTheDirectory = procedure{"a copy of the data directory", (*restoreModel).restoreCopy}
	copyOfAPartition   = procedure{"a copy of one partition", (*restoreModel).restorePartition}
	copiesOfAllNodes   = procedure{"copies of all nodes", (*restoreModel).restoreCopies}
	metadataFromBackup = procedure{"lost metadata with a backup", (*restoreModel).restoreBackup}
	metadataFromDisk   = procedure{"lost metadata without a backup", (*restoreModel).recoverMetadata}
	etcdFromBackup     = procedure{"lost etcd with a backup", (*restoreModel).restoreEtcd}
	etcdFromDisks      = procedure{"lost etcd without a backup", (*restoreModel).recoverEtcd}
	etcdFromSnapshot   = procedure{"etcd's own snapshot", (*restoreModel).restoreEtcdSnapshot}
	lostQuorum         = procedure{"a lost quorum", (*restoreModel).forceQuorum}
	lostOnlyNode       = procedure{"a lost single node", (*restoreModel).recoverNode}
	lostDisk           = procedure{"a lost disk in a cluster", (*restoreModel).replaceDisk}
	lostCluster        = procedure{"a lost cluster", (*restoreModel).recoverCluster}
	clusterAsOneNode   = procedure{"a lost cluster that comes back as one node", (*restoreModel).recoverAsOneNode}
	lostWALStore       = procedure{"a lost WAL store", (*restoreModel).detachWAL}
	corruptRecord      = procedure{"a corrupt record", (*restoreModel).repairLog}
	corruptReplica     = procedure{"a corrupt record in one replica", (*restoreModel).replaceReplica}
	corruptFiles       = procedure{"corrupt files", (*restoreModel).rebuildFiles}
	kafkaImport        = procedure{"an import", (*restoreModel).importKafka}
	cutover            = procedure{"a mirror's cutover", (*restoreModel).cutOver}
	abandonedMirror    = procedure{"the way back before a promotion", (*restoreModel).abandonMirror}
	returnToSource     = procedure{"the way back after a promotion", (*restoreModel).returnToSource}
	lostSource         = procedure{"a standby whose source is lost", (*restoreModel).promoteStandby}
	pausedMirror       = procedure{"a mirror whose source was restored", (*restoreModel).mirrorAnew}
)

func TestEveryProcedureOfTheManualKeepsWhatIsAcknowledgedAfterIt(t *testing.T) {
	common := []procedure{copyOfTheDirectory, copyOfAPartition, metadataFromBackup, metadataFromDisk, corruptRecord, kafkaImport, cutover}
	runRestoreModel(t, sweep.Count(1, 3), map[string]deployment{
		"one disk": {size: 1, procedures: common},
		"store":    {size: 1, hasStore: true, procedures: append([]procedure{lostOnlyNode}, common...)},
		"etcd":     {size: 1, hasStore: true, etcd: embeddedEtcd, procedures: []procedure{etcdFromBackup, etcdFromDisks, lostCluster}},
	})
}

func TestTheRarerProceduresOfASingleNodeKeepWhatIsAcknowledgedAfterThem(t *testing.T) {
	sweep.OnlyWhole(t)
	runRestoreModel(t, 2, map[string]deployment{
		"store":    {size: 1, hasStore: true, procedures: []procedure{lostWALStore, corruptFiles, abandonedMirror, returnToSource, lostSource, pausedMirror}},
		"no table": {size: 1, hasNoTable: true, procedures: []procedure{copyOfTheDirectory, metadataFromBackup, metadataFromDisk}},
		"etcd":     {size: 1, hasStore: true, etcd: embeddedEtcd, procedures: []procedure{corruptRecord, copiesOfAllNodes}},
	})
}

func TestTheProceduresOfThreeNodesKeepWhatIsAcknowledgedAfterThem(t *testing.T) {
	sweep.OnlyWhole(t)
	runRestoreModel(t, 2, map[string]deployment{
		"embedded etcd": {
			size: 3, hasStore: true, etcd: embeddedEtcd, last: &clusterAsOneNode,
			procedures: []procedure{lostDisk, corruptReplica, copiesOfAllNodes, etcdFromBackup, etcdFromDisks, lostQuorum, lostCluster},
		},
		"outside etcd": {
			size: 3, hasStore: true, etcd: outsideEtcd,
			procedures: []procedure{etcdFromSnapshot, etcdFromBackup, etcdFromDisks, lostCluster, cutover},
		},
		"no table": {size: 3, hasNoTable: true, etcd: outsideEtcd, procedures: []procedure{etcdFromSnapshot, etcdFromBackup, etcdFromDisks}},
	})
}

func runRestoreModel(t *testing.T, seeds int, deployments map[string]deployment) {
	for seed := range sweep.Seeds(t, seeds) {
		for name, d := range deployments {
			t.Run(fmt.Sprintf("seed=%d,%s", seed, name), func(t *testing.T) {
				t.Parallel() // it mostly waits for its paced writers
				m := newRestoreModel(t, seed, d)
				for _, i := range m.random.Perm(len(d.procedures)) {
					m.follow(d.procedures[i])
				}
				if d.last != nil {
					m.follow(*d.last)
				}
			})
		}
	}
}

func newRestoreModel(t *testing.T, seed uint64, d deployment) *restoreModel {
	m := &restoreModel{
		t: t, random: rand.New(rand.NewPCG(seed, 0)), deployment: d, clients: newModelClients(), modelServer: startModelServer(t, d),
		mayLackSchema: map[modelEvent]bool{},
	}
	m.ask("topic", "create", "events", "--partitions", "2")
	m.moveTo(m.modelServer)
	m.check()
	return m
}

func (m *restoreModel) follow(p procedure) {
	m.t.Log(p.name)
	p.run(m)
	m.check()
}

// moveTo starts the clients and the ingestion on a server. A mirror copies no table, so it ingests the topic from its start.
func (m *restoreModel) moveTo(s *modelServer) {
	m.startClients(s)
	m.awaitWrites(1)
	if !m.deployment.hasNoTable {
		done(m.t, "", "ingest", "create", "events", "--flight", m.nodes[0].flight)
	}
}

func (m *restoreModel) startClients(s *modelServer) {
	m.modelServer = s
	m.configureShareGroup()
	var brokers, registries []string
	for _, n := range m.nodes {
		brokers = append(brokers, n.kafka)
		registries = append(registries, n.registry())
	}
	m.clients.start(brokers, registries)
	m.t.Cleanup(m.clients.abort)
}

func (m *restoreModel) configureShareGroup() {
	// Records whose delivery a stop has cut off come again only when their lock expires.
	m.ask("group", "config", "workers", "--config", "share.auto.offset.reset=earliest", "--config", "share.record.lock.duration.ms=3000")
}

// stop waits for a random moment first. It returns the events that are on the disks.
func (m *restoreModel) stop() map[modelEvent]int32 {
	m.awaitRandomMoment()
	m.stopNodes(m.nodes...)
	return m.clients.endLife()
}

func (m *restoreModel) awaitRandomMoment() { m.awaitWrites(1 + m.random.IntN(15)) }

// awaitWrites returns once each writer has had some more acknowledgements.
func (m *restoreModel) awaitWrites(more int) {
	_, _, before := m.clients.acknowledged()
	require.Eventually(m.t, func() bool {
		_, _, now := m.clients.acknowledged()
		return now >= before+more
	}, patience, 10*time.Millisecond, "the writers make no progress")
}

// mayLoseSchemas gives up those of all events so far, except some.
func (m *restoreModel) mayLoseSchemas(except map[modelEvent]int32) {
	kept, _, _ := m.clients.acknowledged()
	for event := range kept {
		if _, isSafe := except[event]; !isSafe {
			m.mayLackSchema[event] = true
		}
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
	if !m.deployment.hasNoTable {
		m.checkTable(kept, fresh)
	}
	records := m.records()
	for event := range kept {
		require.Equal(m.t, 1, records[event], "records of %v", event)
	}
	m.checkSchemas(kept)
}

func (m *restoreModel) records() map[modelEvent]int {
	return countEvents(m.ask("consume", "events", "--until-end"))
}

func (m *restoreModel) checkTable(kept map[modelEvent]int32, fresh []modelEvent) {
	isIngested := assert.EventuallyWithT(m.t, func(t *assert.CollectT) {
		table := tidemark(m.t, "", "read", "events", "--columns", "name,schema,schema_id", "--format", "jsonl", "--flight", m.nodes[0].flight)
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
}

// checkSchemas also looks up the ids of the records that are lost, which must not name another schema.
func (m *restoreModel) checkSchemas(kept map[modelEvent]int32) {
	events := m.clients.everRead()
	for event := range kept {
		events[event] = true
	}
	names := map[int32]string{}
	for event := range events {
		name, isKnown := names[event.SchemaID]
		if !isKnown {
			var err error
			name, err = m.clients.schemaName(within(m.t), event.SchemaID)
			if !errors.Is(err, errNoSchema) {
				require.NoError(m.t, err)
			}
			names[event.SchemaID] = name
		}
		if _, isKept := kept[event]; name != "" || (isKept && !m.mayLackSchema[event]) {
			require.Equal(m.t, event.Schema, name, "the schema of %v", event)
		}
	}
}

// describeIngestion returns what may explain a missing row. The ingestion, unlike the groups, waits for open transactions.
func (m *restoreModel) describeIngestion() string {
	ingestion := tidemark(m.t, "", "ingest", "describe", "events", "--flight", m.nodes[0].flight)
	hanging := tidemark(m.t, "", "txn", "list", "--hanging", "--server", m.nodes[0].kafka)
	return strings.Join([]string{ingestion.Out, ingestion.Err, hanging.Out, hanging.Err, m.nodes[0].log.String()}, "\n")
}

func countEvents(lines string) map[modelEvent]int {
	counts := map[modelEvent]int{}
	for line := range strings.Lines(lines) {
		counts[decodeEvent([]byte(line))]++
	}
	return counts
}
