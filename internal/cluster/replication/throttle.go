package replication

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/broker"
	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/topic/topicview"
	"github.com/tidemark-io/tidemark/meta"
)

// rate returns how many bytes a second this node may copy of a partition, or 0 for no limit. Replicas in sync are never
// throttled. The follower enforces the leader's limit too.
func (m *manager) rate(view *meta.State, t *meta.Topic, index int32, a meta.Assignment) (rate int64) {
	if slices.Contains(a.InSync, m.Env.NodeID) {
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
	config := &m.Catalog.Topic(view, t).Config
	limit(m.Env.NodeID, config.FollowerReplicationThrottledReplicas, broker.FollowerThrottledRate)
	limit(a.Leader, config.LeaderReplicationThrottledReplicas, broker.LeaderThrottledRate)
	return rate
}

// throttle makes throttled fetchers take turns, so that together they stay within the rate.
type throttle struct{ turn sync.Mutex }

// pay waits for as long as the bytes take at the rate. A change of the rate cancels ctx, and so takes effect at once.
func (t *throttle) pay(ctx context.Context, bytes int, rate int64) {
	if rate > 0 && bytes > 0 {
		t.turn.Lock()
		defer t.turn.Unlock()
		_ = backoff.Sleep(ctx, time.Duration(float64(bytes)/float64(rate)*float64(time.Second)))
	}
}
