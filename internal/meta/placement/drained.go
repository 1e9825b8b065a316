package placement

import (
	"encoding/json"
	"strconv"
	"strings"

	"github.com/tidemark-io/tidemark/internal/meta"
)

// AllNodesKey has the dynamic settings of all nodes, in the format that package topicview describes.
const AllNodesKey = "node/settings/default"

// Drained returns the nodes that administrators have drained.
func Drained(view *meta.State) (nodes []int32) {
	stored, exists := view.Get(AllNodesKey)
	if !exists {
		return nil
	}
	var all struct {
		Settings struct {
			Drained string `json:"tidemark.drained.nodes"`
		} `json:"settings"`
	}
	_ = json.Unmarshal(stored.Value, &all) // the reconciler of partitions reports unreadable settings
	for text := range strings.FieldsSeq(strings.ReplaceAll(all.Settings.Drained, ",", " ")) {
		if id, err := strconv.ParseInt(text, 10, 32); err == nil {
			nodes = append(nodes, int32(id))
		}
	}
	return nodes
}
