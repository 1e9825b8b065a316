package placement

import (
	"bytes"
	"encoding/json"
	"strconv"

	"github.com/tidemark-io/tidemark/internal/meta"
)

// Abilities say what a node can run that another may not.
type Abilities struct {
	// SQL is set while its SQL workers can start.
	SQL bool `json:"sql,omitempty"`
	// RemoteSQL says that they may run statements from other machines.
	RemoteSQL bool `json:"remote_sql,omitempty"`
}

// AbilityReport is what a process stores about itself. It names the process, and does not count for a later one.
type AbilityReport struct {
	Abilities
	// BrokerEpoch is the broker epoch of the process. Until it has one, it gives NodeEpoch, which may change while it runs.
	BrokerEpoch uint64 `json:"broker_epoch,omitempty"`
	NodeEpoch   int64  `json:"node_epoch,omitempty"`
}

func abilitiesKey(node int32) string { return "cluster/abilities/" + strconv.Itoa(int(node)) }

// Commands returns what stores the report of a node, or nothing if view has it already.
func (r AbilityReport) Commands(view *meta.State, node int32) []meta.Command {
	value, _ := json.Marshal(r) // plain data
	if stored, _ := view.Get(abilitiesKey(node)); bytes.Equal(stored.Value, value) {
		return nil
	}
	return []meta.Command{meta.PutKv{Key: abilitiesKey(node), Value: value}}
}

// AbilitiesOf returns what a broker's process has reported, if it has.
func AbilitiesOf(view *meta.State, b meta.Broker) (_ Abilities, isReported bool) {
	var r AbilityReport
	stored, _ := view.Get(abilitiesKey(b.ID))
	if err := json.Unmarshal(stored.Value, &r); err != nil {
		return Abilities{}, false
	}
	node, _ := view.Node(b.ID)
	if r.BrokerEpoch == b.Epoch || (r.BrokerEpoch == 0 && r.NodeEpoch == node.Epoch) {
		return r.Abilities, true
	}
	return Abilities{}, false
}
