package command

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/stretchr/testify/require"
)

// The procedures of recovery.md.

func (m *restoreModel) anyNode() *modelNode { return m.nodes[m.random.IntN(len(m.nodes))] }

func (m *restoreModel) remove(path ...string) {
	require.NoError(m.t, os.RemoveAll(filepath.Join(path...)))
}

func (m *restoreModel) replace(to, from string) {
	m.remove(to)
	require.NoError(m.t, os.CopyFS(to, os.DirFS(from)))
}

// copyAndGoOn leaves the server stopped, with a copy of each data directory. It returns whether an event is newer than the copies.
// All readers are beyond the copies by then.
func (m *restoreModel) copyAndGoOn() (isNewer func(modelEvent) bool) {
	inCopy := m.stop()
	for _, n := range m.nodes {
		m.replace(n.copied(), n.data)
		done(m.t, "", "log", "check", n.copied())
	}
	m.start()
	m.check()
	m.stop()
	return func(event modelEvent) bool {
		_, isCopied := inCopy[event]
		return !isCopied
	}
}

func (n *modelNode) copied() string { return n.data + ".copy" }

func (m *restoreModel) putBackCopies(isNewer func(modelEvent) bool) {
	for _, n := range m.nodes {
		m.replace(n.data, n.copied())
	}
	m.clients.forget(func(event modelEvent, _ int32) bool { return isNewer(event) })
}

func (m *restoreModel) restoreCopy() {
	m.putBackCopies(m.copyAndGoOn())
	m.startAndConfirm(m.execute(m.nodes[0], "recover", "--from-copy"))
}

func (m *restoreModel) restoreCopies() {
	m.putBackCopies(m.copyAndGoOn())
	m.startAndConfirm(m.executeWithEtcd("recover"))
}

func (m *restoreModel) restorePartition() {
	isNewer, n := m.copyAndGoOn(), m.nodes[0]
	m.replace(filepath.Join(n.data, "events-0"), filepath.Join(n.copied(), "events-0"))
	m.remove(n.data, ".kafka_cleanshutdown")
	m.clients.forget(func(event modelEvent, partition int32) bool { return partition == 0 && isNewer(event) })
	m.start()
}

// backUp returns a backup of the running server, and events that are older.
func (m *restoreModel) backUp() (file string, older map[modelEvent]int32) {
	older, _, _ = m.clients.acknowledged()
	file = filepath.Join(m.t.TempDir(), "backup.meta")
	done(m.t, "", "backup", file, "--config", m.nodes[0].config)
	return file, older
}

// stopAndLoseMetadata gives up the schemas that no store has, except those of some events.
func (m *restoreModel) stopAndLoseMetadata(saved map[modelEvent]int32) {
	m.stop()
	if m.deployment.hasNoTable {
		m.mayLoseSchemas(saved)
	}
	if m.outsideEtcd != nil {
		m.outsideEtcd.replace(nil)
	}
	for _, n := range m.nodes {
		m.remove(n.data, "metadata.db")
		m.remove(n.data, "tidemark-etcd")
	}
}

func (m *restoreModel) stopAndLoseDisks() {
	m.stopAndLoseMetadata(nil)
	for _, n := range m.nodes {
		m.remove(n.data)
	}
	m.clients.forget(func(modelEvent, int32) bool { return true })
}

func (m *restoreModel) restoreBackup() {
	backup, older := m.backUp()
	m.stopAndLoseMetadata(older)
	m.startAndConfirm(m.execute(m.nodes[0], "restore", backup))
}

func (m *restoreModel) recoverMetadata() {
	m.stopAndLoseMetadata(nil)
	m.startAndConfirm(m.execute(m.nodes[0], "recover"))
}

func (m *restoreModel) recoverNode() {
	m.stopAndLoseDisks()
	m.startAndConfirm(m.execute(m.nodes[0], "recover"))
}

func (m *restoreModel) restoreEtcd() {
	backup, older := m.backUp()
	m.stopAndLoseMetadata(older)
	m.startAndConfirm(m.executeWithEtcd("restore", backup))
}

func (m *restoreModel) recoverEtcd() {
	m.stopAndLoseMetadata(nil)
	m.startAndConfirm(m.executeWithEtcd("recover"))
}

func (m *restoreModel) recoverCluster() {
	m.stopAndLoseDisks()
	m.startAndConfirm(m.executeWithEtcd("recover"))
}

func (m *restoreModel) recoverAsOneNode() {
	m.stopAndLoseDisks()
	n := m.nodes[0]
	m.nodes = m.nodes[:1]
	require.NoError(m.t, os.WriteFile(n.config, fmt.Appendf(nil, "data-dir: %s\nstore: %s\n", n.data, m.store), 0o600))
	m.startAndConfirm(m.execute(n, "recover"))
}

// restoreEtcdSnapshot also moves a leader after the snapshot, so that the snapshot's epochs and in-sync replicas are outdated.
func (m *restoreModel) restoreEtcdSnapshot() {
	older, _, _ := m.clients.acknowledged()
	snapshot := m.outsideEtcd.snapshot()
	m.whileOneNodeIsAway(func(*modelNode) {})
	m.stopAndLoseMetadata(older)
	m.outsideEtcd.replace(snapshot)
	if !m.deployment.hasNoTable { // the store has newer metadata
		m.startAndConfirm(m.executeWithEtcd("recover"))
		return
	}
	m.start()
	require.Contains(m.t, m.readiness(), "suspended")
	m.confirm()
}

func (m *restoreModel) readiness() string {
	response, err := m.clients.web.Get("http://" + m.nodes[0].web + "/readyz")
	require.NoError(m.t, err)
	text, err := io.ReadAll(response.Body)
	require.NoError(m.t, errors.Join(err, response.Body.Close()))
	return string(text)
}

func (m *restoreModel) forceQuorum() {
	survivor := m.anyNode()
	others := slices.DeleteFunc(slices.Clone(m.nodes), func(n *modelNode) bool { return n == survivor })
	m.awaitRandomMoment()
	for _, n := range append(slices.Clone(others), survivor) { // in this order, the survivor has every change
		m.stopNodes(n)
	}
	m.clients.endLife()
	for _, n := range others {
		m.remove(n.data, "tidemark-etcd")
	}
	m.execute(survivor, "etcd", "force-quorum")
	m.startNodes([]*modelNode{survivor})
	m.startNodes(others)
	m.awaitHealthy()
}

// executeWithEtcd runs a command on any node, while only etcd runs.
func (m *restoreModel) executeWithEtcd(command ...string) (report string) {
	var outputs []*lockedBuffer
	for _, n := range m.nodes {
		if m.outsideEtcd == nil {
			out, _, stop := background(m.t, "etcd", "run", "--config", n.config)
			n.stop = stop
			outputs = append(outputs, out)
		}
	}
	for _, out := range outputs {
		out.waitFor(m.t, "ready\n")
	}
	report = m.execute(m.anyNode(), command...)
	m.stopNodes(m.nodes...)
	return report
}

// whileOneNodeIsAway stops a node of a cluster, whose clients go on with the others.
func (m *restoreModel) whileOneNodeIsAway(change func(*modelNode)) {
	n := m.anyNode()
	m.awaitRandomMoment()
	m.stopNodes(n)
	change(n)
	m.awaitRandomMoment()
	m.startNodes([]*modelNode{n})
	m.awaitHealthy()
}

func (m *restoreModel) replaceDisk() {
	m.whileOneNodeIsAway(func(n *modelNode) { m.remove(n.data) })
}

func (m *restoreModel) replaceReplica() {
	m.whileOneNodeIsAway(func(n *modelNode) { m.remove(n.data, "events-0") })
}

func (m *restoreModel) detachWAL() {
	wal := m.t.TempDir()
	m.stop()
	m.start("--wal-store", "file://"+wal)
	m.check()
	m.stop()
	m.remove(wal)
	m.execute(m.nodes[0], "wal", "detach", "--lost")
	m.start()
}

// repairLog corrupts a record that the last check has found.
func (m *restoreModel) repairLog() {
	_, fresh, _ := m.clients.acknowledged()
	corrupt := fresh[0]
	directory := filepath.Join(m.nodes[0].data, fmt.Sprint("events-", m.stop()[corrupt]))
	for _, segment := range m.find(directory, "*.log") {
		content, err := os.ReadFile(segment)
		require.NoError(m.t, err)
		if at := bytes.Index(content, fmt.Appendf(nil, `"name":%q`, corrupt.Name)); at >= 0 {
			flipAt(m.t, segment, at)
		}
	}
	repair := []string{"log", "repair", directory, "--apply"}
	if m.deployment.etcd != noEtcd {
		repair = append(repair, "--only-copy")
	}
	require.Contains(m.t, done(m.t, "", repair...), "1 repaired")
	m.clients.forget(func(event modelEvent, _ int32) bool { return event == corrupt })
	m.start()
}

func (m *restoreModel) find(directory, pattern string) []string {
	files, err := filepath.Glob(filepath.Join(directory, pattern))
	require.NoError(m.t, err)
	return files
}

// rebuildFiles corrupts those that a start rebuilds.
func (m *restoreModel) rebuildFiles() {
	m.stop()
	for _, pattern := range []string{
		"*-offset-checkpoint", ".kafka_cleanshutdown", "tidemark.closed-logs",
		"events-0/partition.metadata", "events-0/leader-epoch-checkpoint", "events-0/*.snapshot", "events-0/*index",
	} {
		for _, file := range m.find(m.nodes[0].data, pattern) {
			require.NoError(m.t, os.WriteFile(file, []byte("corrupt"), 0o600))
		}
	}
	m.start()
}

// startAndConfirm ends the suspension of deletion. Only metadata that is rebuilt from the disks alone has none, since it keeps every record.
func (m *restoreModel) startAndConfirm(report string) {
	m.start()
	if !strings.Contains(report, "topics keep every record") {
		require.Contains(m.t, report, suspensionNotice)
		require.Contains(m.t, m.readiness(), suspensionNotice)
		m.confirm()
	}
	m.configureShareGroup()
}

func (m *restoreModel) confirm() { m.ask("cluster", "alter", "--unset", "tidemark.deletion.suspended") }
