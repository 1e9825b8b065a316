package command

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/mirrorapi"
)

// The procedures of import.md.

// importKafka interrupts the command once it has begun, unless it is quicker.
func (m *restoreModel) importKafka() {
	m.stop()
	how := []string{"copy", "link", "move"}[m.random.IntN(3)]
	command := []string{"import", "kafka-dir", kafkaDir(m.t), "--data-dir", m.nodes[0].data, "--how", how, "--execute"}
	_, progress, interrupt := background(m.t, command...)
	progress.waitFor(m.t, "survey")
	if interrupt() != ExitOK {
		done(m.t, "", command...)
	}
	m.start()
}

// startMirror returns a new server that copies the clients' one.
func (m *restoreModel) startMirror() *modelServer {
	target := startModelServer(m.t, m.deployment)
	target.ask("mirror", "create", "old", "--from", m.nodes[0].kafka, "--topics", "events", "--schemas-from", m.nodes[0].registry())
	return target
}

// promote stops the clients first. It returns the partitions as the mirror describes them afterwards.
func (m *restoreModel) promote(target *modelServer) []mirrorapi.Partition {
	m.awaitRandomMoment()
	m.clients.finish()
	target.ask("mirror", "promote", "old")
	partitions := target.mirrored(m.t)
	target.ask("mirror", "delete", "old")
	return partitions
}

func (s *modelServer) mirrored(t require.TestingT) []mirrorapi.Partition {
	var mirror mirrorapi.Mirror
	got := tidemark(s.t, "", "mirror", "describe", "old", "-o", "json", "--server", s.nodes[0].kafka)
	require.NoError(t, json.Unmarshal([]byte(got.Out), &mirror), got.Err)
	require.Len(t, mirror.Mirrored, 1)
	return mirror.Mirrored[0].Partitions
}

func (m *restoreModel) cutOver() { m.cutOverTo(m.startMirror()) }

func (m *restoreModel) cutOverTo(target *modelServer) {
	m.promote(target)
	m.stopNodes(m.nodes...)
	m.moveTo(target)
}

// awaitCopied returns the events so far, once a mirror has them.
func (m *restoreModel) awaitCopied(target *modelServer) map[modelEvent]int32 {
	kept, _, _ := m.clients.acknowledged()
	require.EventuallyWithT(m.t, func(t *assert.CollectT) {
		copied := countEvents(tidemark(m.t, "", "consume", "events", "--until-end", "--server", target.nodes[0].kafka).Out)
		for event := range kept {
			require.Equal(t, 1, copied[event], "copies of %v", event)
		}
	}, patience, 100*time.Millisecond)
	return kept
}

func (m *restoreModel) abandonMirror() {
	target := m.startMirror()
	m.awaitCopied(target)
	m.awaitRandomMoment()
	target.ask("mirror", "pause", "old")
	target.ask("topic", "delete", "events", "--yes")
	target.ask("mirror", "delete", "old")
	target.stopNodes(target.nodes...)
}

// returnToSource copies back the records that were written after the promotion, but not their schemas.
func (m *restoreModel) returnToSource() {
	source, target := m.modelServer, m.startMirror()
	promoted := m.promote(target)
	inSource, _, _ := m.clients.acknowledged()
	m.moveTo(target)
	m.check()
	m.clients.finish()
	for _, p := range promoted {
		partition := fmt.Sprint(p.Index)
		written := target.ask("consume", "events", "-p", partition, "--from", fmt.Sprint(p.End), "--until-end")
		done(m.t, written, "produce", "events", "-p", partition, "--server", source.nodes[0].kafka)
	}
	target.stopNodes(target.nodes...)
	m.mayLoseSchemas(inSource)
	m.startClients(source)
}

func (m *restoreModel) promoteStandby() {
	registered, _, _ := m.clients.acknowledged()
	target := m.startMirror()
	copied := m.awaitCopied(target)
	for event := range registered {
		require.Eventually(m.t, func() bool {
			var schema struct{}
			err := m.clients.callRegistry(within(m.t), "GET", fmt.Sprint(target.nodes[0].registry(), "/schemas/ids/", event.SchemaID), "", &schema)
			return err == nil || m.mayLackSchema[event]
		}, patience, time.Millisecond)
	}
	m.stop()
	m.clients.abort()
	target.ask("mirror", "promote", "old", "--force")
	target.ask("mirror", "delete", "old")
	m.mayLoseSchemas(registered)
	m.clients.forget(func(event modelEvent, _ int32) bool {
		_, isCopied := copied[event]
		return !isCopied
	})
	m.moveTo(target)
}

// mirrorAnew restores the source from a copy that is older than what the mirror has.
func (m *restoreModel) mirrorAnew() {
	target := m.startMirror()
	isNewer := m.copyAndGoOn()
	m.start()
	m.awaitCopied(target)
	m.stop()
	m.putBackCopies(isNewer)
	m.startAndConfirm(m.execute(m.nodes[0], "recover", "--from-copy"))
	m.check()
	require.EventuallyWithT(m.t, func(t *assert.CollectT) {
		require.False(t, slices.ContainsFunc(target.mirrored(t), func(p mirrorapi.Partition) bool { return p.State != mirrorapi.Paused || p.Reason == "" }))
	}, patience, 100*time.Millisecond)
	target.ask("topic", "delete", "events", "--yes")
	m.awaitCopied(target)
	m.cutOverTo(target)
}
