// Package regression notices metadata that is older than a node's data directory, as it is after a restore, and plans what
// makes that harmless. Like package placement it has only pure functions of the metadata.
//
// Each node counts up a position, first in the metadata and then in its data directory. Only the node itself writes it, so a
// higher one on disk proves that the metadata went back, however far other nodes have advanced it since. Once the disk has the
// position the node confirms that in the metadata, so a lower one on disk proves that the disk went back.
package regression

import (
	"fmt"
	"strconv"
	"time"

	"github.com/tidemark-io/tidemark/internal/meta"
)

const (
	positionPrefix = "cluster/position/"
	// restoredKey stands in for the positions of data directories that have none, because an earlier release wrote them.
	restoredKey = "cluster/restored"

	// skippedProducerIDs is more than nodes hand out between a backup and its restore.
	skippedProducerIDs = 1_000_000
)

func positionKey(node int32) string { return positionPrefix + strconv.Itoa(int(node)) }

// Position returns a node's position in the metadata, or 0 if it has none.
func Position(view *meta.State, node int32) uint64 {
	stored, _ := view.Get(positionKey(node))
	position, _ := strconv.ParseUint(string(stored.Value), 10, 64) // an unreadable one is none
	return position
}

// SetPosition returns the command that stores a node's position.
func SetPosition(node int32, position uint64) meta.Command {
	return meta.PutKv{Key: positionKey(node), Value: strconv.AppendUint(nil, position, 10)}
}

func confirmedKey(node int32) string { return positionKey(node) + "/confirmed" }

// Confirm returns the command which records that a node's data directory has a position durably.
func Confirm(node int32, position uint64) meta.Command {
	return meta.PutKv{Key: confirmedKey(node), Value: strconv.AppendUint(nil, position, 10)}
}

// NewDirectory is a data directory that a node has not registered with yet.
type NewDirectory struct {
	Node int32
	ID   [16]byte
	// BrokerEpoch is the epoch of the node's last registration, or 0. After another one, the directory lacks records again.
	BrokerEpoch uint64
}

func (d NewDirectory) key() string   { return positionKey(d.Node) + "/reported" }
func (d NewDirectory) value() string { return fmt.Sprintf("%x %d", d.ID, d.BrokerEpoch) }

// Report returns the command which records that no assignment counts on the directory's records any more. [Mark] undoes it.
func (d NewDirectory) Report() meta.Command {
	return meta.PutKv{Key: d.key(), Value: []byte(d.value())}
}

// IsReported reports whether the metadata has [NewDirectory.Report].
func (d NewDirectory) IsReported(view *meta.State) bool {
	stored, _ := view.Get(d.key())
	return string(stored.Value) == d.value()
}

// Outdated reports whether a node's data directory, which has the given position, is an old copy of itself. One without a position
// proves nothing.
func Outdated(view *meta.State, node int32, onDisk uint64) bool {
	stored, _ := view.Get(confirmedKey(node))
	confirmed, _ := strconv.ParseUint(string(stored.Value), 10, 64) // an unreadable one is none
	return onDisk > 0 && onDisk < confirmed
}

// Detected reports whether the metadata may be older than a node's data directory, which has the given position.
func Detected(view *meta.State, node int32, onDisk uint64) bool {
	return Position(view, node) < onDisk || IsMarked(view, node)
}

// IsMarked reports whether a node has not started since [Mark].
func IsMarked(view *meta.State, node int32) bool {
	_, restored := view.Get(restoredKey)
	return restored && Position(view, node) == 0
}

// Mark returns the state, one entry later, in which every node detects a regression at its next start. It is for tools that
// install a state which may be older than the data directories.
func Mark(s *meta.State) (*meta.State, error) {
	commands := []meta.Command{meta.PutKv{Key: restoredKey, Value: []byte("true")}}
	for key := range s.List(positionPrefix) {
		commands = append(commands, meta.DeleteKv{Key: key})
	}
	next, results := s.Apply(s.Index()+1, meta.Entry{NowMs: s.ClockMs(), Commands: commands})
	for _, r := range results {
		if err := r.Err(); err != nil {
			return nil, err
		}
	}
	return next, nil
}

// SkipProducerIDs returns the command with which a starting node passes the producer ids that lost metadata may have handed
// out. Logs would drop the first records of a reused id as duplicates. A node cannot always detect the loss, so ids also keep
// up with the clock in ms, which counts faster than they are used.
func SkipProducerIDs(view *meta.State, now time.Time, detected bool) meta.Command {
	next := max(view.NextProducerID(), uint64(max(now.UnixMilli(), 0)))
	if detected {
		next = max(next, meta.FirstProducerIDAt(now)) + skippedProducerIDs
	}
	return meta.RaiseProducerIDs{Next: next}
}
