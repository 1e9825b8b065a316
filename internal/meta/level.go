package meta

import (
	"fmt"
	"iter"
	"strings"
)

// Level says which commands may be in the log. It is part of the state and only rises, and only when every live node
// has announced that it understands the new ones: until then an upgrade can be rolled back, and no node meets a command
// that it cannot read. The numbers are on disk.
type Level uint32

// The levels.
const (
	// LevelTopics has topics, settings, leader epochs, nodes, producer ids, and key-value pairs. A log begins at it.
	LevelTopics Level = 0
	// LevelStreams adds streams, their objects, and the write-ahead logs of nodes.
	LevelStreams Level = 1

	// LevelTables adds tables, their partitions and buckets, and the coordinator: the holder of the metadata lease. It raises a
	// log of LevelStreams to this level when every live node understands it, see [Member].
	LevelTables Level = 2

	// LevelCluster adds brokers and the placement of partitions on them. A single node skips it: a log above it has brokers
	// only once it was raised to this level by name, see [State.Clustered].
	LevelCluster Level = 3

	// LevelRecovery admits the formats of release 0.3.0, in the metadata and in the object store. A node raises the log to it
	// when no node of an earlier release is left, see [Member.Upgrade].
	LevelRecovery Level = 4

	// LevelRelease040 admits the formats and table options of release 0.4.0, such as columns that widen to text, moves of topics, and
	// transactions in object topics. It is raised like LevelRecovery.
	LevelRelease040 Level = 5

	// LevelRebuild admits the formats and options of release 0.5.0, such as tables that change their names. It is raised like
	// LevelRecovery.
	LevelRebuild Level = 6

	// LevelRelease060 admits the formats and options of release 0.6.0. It is raised like LevelRecovery.
	LevelRelease060 Level = 7

	// LevelRelease070 admits the formats of release 0.7.0: batches of tables with byte planes. It is raised like LevelRecovery.
	LevelRelease070 Level = 8

	// LevelRelease080 admits the formats of release 0.8.0. It is raised like LevelRecovery.
	LevelRelease080 Level = 9

	// LevelRelease090 admits the formats of release 0.9.0, such as [WALStoreKey]. It is raised like LevelRecovery.
	LevelRelease090 Level = 10

	// LevelRelease0110 admits the formats and statements of release 0.11.0. It is raised like LevelRecovery.
	LevelRelease0110 Level = 11

	// LevelRelease0120 admits the formats of release 0.12.0, which docs/reference/formats.md lists. It is raised like LevelRecovery.
	LevelRelease0120 Level = 12

	// supportedLevel is the highest that this build understands. A log that is above it is refused.
	supportedLevel = LevelRelease0120

	// OldestLevel is the lowest at which this build serves: that of the previous release. Nodes and the library raise a log to it
	// when they start, so no code outside this package tests for it or a lower one. Old entries still apply at their own levels.
	OldestLevel = LevelRelease0110

	// NewestLevel is the highest that a node outside a cluster uses.
	NewestLevel = LevelRelease0120
)

// NodeLevel is what a node announced about itself.
type NodeLevel struct {
	Node int32
	// Level is the highest that it understands, Build the version of its program for people to read.
	Level Level
	Build string

	incarnation [16]byte
}

// Level is the one whose commands may be in the log.
func (s *State) Level() Level { return s.level }

// WithLevel returns the state at a level or above, for a tool that begins a new log with it. Nodes that do not understand the level refuse
// that log.
func (s *State) WithLevel(level Level) *State {
	next := *s
	next.level = max(s.level, level)
	return &next
}

// admits reports whether the commands of a level may be in the log.
func (s *State) admits(level Level) bool {
	if level == LevelCluster {
		return s.clustered
	}
	return s.level >= level
}

// NodeLevels yields what nodes announced under their present epoch, in the order of their ids. Who is missing has announced
// nothing and counts as understanding [LevelTopics] only.
func (s *State) NodeLevels() iter.Seq[NodeLevel] {
	return func(yield func(NodeLevel) bool) {
		for id, n := range treeAll(s.nodes) {
			if l, ok := treeGet(s.levels, id); ok && l.incarnation == n.Incarnation && !yield(l) {
				return
			}
		}
	}
}

// nodeLevel is the level of a node, as far as it is known.
func (s *State) nodeLevel(node int32) Level {
	n, known := treeGet(s.nodes, node)
	l, announced := treeGet(s.levels, node)
	if !known || !announced || l.incarnation != n.Incarnation {
		return LevelTopics
	}
	return l.Level
}

// levelOf is the level that a command needs.
func levelOf(c Command) Level {
	switch c.Type() {
	case numOpenStream, numTrimStream, numCloseStream, numDeleteStream, numPrepareObjects, numCommitObjects,
		numCompactStream, numExpirePrepared, numCleanDestroyed, numCreateStreams, numOpenWAL, numCloseWAL,
		numTransferStream, numCompleteTransfer, numPlaceStream:
		return LevelStreams
	case numCreateTable, numDropTable, numAddSchema, numCreatePartition, numDropPartition, numAddBuckets, numLeadBucket,
		numRegisterCoordinator:
		return LevelTables
	case numRegisterBroker, numSetBrokerState, numUnregisterBroker, numPlacePartitions, numChangePartitions:
		return LevelCluster
	case numRaiseObjectIDs, numRaiseLeaderEpochsTo, numDropEmptyPartition, numChangePartitionsV2:
		return LevelRecovery
	case numMoveTopic:
		return LevelRelease040
	case numChangeTables, numReleasePrepared:
		return LevelRebuild
	case numRewindClock:
		return LevelRelease090
	case numChangeTablesV2:
		return LevelRelease0110
	}
	return LevelTopics
}

// LevelError says that a command was not proposed, because not every node would understand it.
type LevelError struct {
	// Command names the command, empty for the rise of the level itself; Needs is its level, and Level that of the log.
	Command      string
	Needs, Level Level
	// Behind are the nodes that announced less than the command needs.
	Behind []NodeLevel
}

// Error names the command, both levels, and the nodes that are behind.
func (e *LevelError) Error() string {
	var behind strings.Builder
	for _, n := range e.Behind {
		fmt.Fprintf(&behind, "; node %d runs %q, which understands level %d", n.Node, n.Build, n.Level)
	}
	if e.Command == "" {
		return fmt.Sprintf("meta: the log cannot rise from level %d to %d%s", e.Level, e.Needs, behind.String())
	}
	return fmt.Sprintf("meta: %s needs level %d and the log is at level %d%s", e.Command, e.Needs, e.Level, behind.String())
}

// checkLevel returns a [*LevelError] for a command that not every node would understand.
func (s *State) checkLevel(c Command) error {
	needs := levelOf(c)
	if s.admits(needs) {
		return nil
	}
	e := &LevelError{Command: strings.TrimPrefix(fmt.Sprintf("%T", c), "meta."), Needs: needs, Level: s.level}
	for n := range s.NodeLevels() {
		if n.Level < needs {
			e.Behind = append(e.Behind, n)
		}
	}
	return e
}
