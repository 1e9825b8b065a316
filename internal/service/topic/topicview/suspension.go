package topicview

import (
	"encoding/json"
	"maps"
	"strings"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/backend"
)

// SuspensionNotice says what a suspension of deletion means, and how it ends.
const SuspensionNotice = "deletion is suspended, as it is after a restore whose settings may be outdated: check the retention and cleanup " +
	"policy of each topic and table, then run 'tidemark cluster alter --unset " + backend.DeletionSuspended + "'"

// SuspendDeletion returns the command that sets [backend.DeletionSuspended] for all nodes. It changes nothing if their settings have
// changed since the view.
func SuspendDeletion(view *meta.State) (meta.CasKv, error) {
	all, err := readNodeSettings(view, allNodesKey)
	if err != nil {
		return meta.CasKv{}, err
	}
	settings := map[string]string{}
	maps.Copy(settings, all.Settings)
	settings[backend.DeletionSuspended] = "true"
	value, err := json.Marshal(storedSettings{Version: nodeSettingsVersion, Settings: settings})
	return meta.CasKv{Key: allNodesKey, Expected: all.Version, Value: value}, err
}

// SuspendsDeletion reports whether a state has [backend.DeletionSuspended] set for all nodes.
func SuspendsDeletion(view *meta.State) bool {
	all, _ := readNodeSettings(view, allNodesKey) // no node starts with unreadable settings
	return isTrue(all.Settings[backend.DeletionSuspended])
}

// IsDeletionSuspended reports whether retention, compaction and the expiry of offsets have to wait. It does not block.
func (c *Catalog) IsDeletionSuspended() bool {
	value, _ := c.nodes.Load().Value(backend.DeletionSuspended)
	return isTrue(value)
}

// SuspensionWarnings returns [SuspensionNotice] while it applies.
func (c *Catalog) SuspensionWarnings() []string {
	if !c.IsDeletionSuspended() {
		return nil
	}
	return []string{SuspensionNotice}
}

func isTrue(value string) bool { return strings.EqualFold(strings.TrimSpace(value), "true") }
