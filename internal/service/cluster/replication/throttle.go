package replication

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicview"
)

// rate returns how many bytes a second this node may copy of a partition, or 0 for no limit. Replicas in sync are never
// throttled. The follower enforces the leader's limit too.
func (m *manager) rate(view *meta.State, t *meta.Topic, index int32, a meta.Assignment) (rate int64) {
	if slices.Contains(a.InSync, m.o.Env.NodeID) {
		return 0
	}
	limit := func(node int32, throttled []string, setting string) {
		if !slices.Contains(throttled, "*") && !slices.Contains(throttled, fmt.Sprintf("%d:%d", index, node)) {
			return
		}
		n, _ := strconv.ParseInt(strings.TrimSpace(topicview.NodeSetting(view, node, setting)), 10, 64)
		if n > 0 && (rate == 0 || n < rate) {
			rate = n
		}
	}
	config := &m.o.Catalog.Topic(view, t).Config
	limit(m.o.Env.NodeID, config.FollowerReplicationThrottledReplicas, backend.FollowerThrottledRate)
	limit(a.Leader, config.LeaderReplicationThrottledReplicas, backend.LeaderThrottledRate)
	return rate
}
