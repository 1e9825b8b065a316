package mirrorhost

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/mirrorapi"
	"github.com/tidemark-io/tidemark/internal/job/mirror/mirrorstate"
	"github.com/tidemark-io/tidemark/internal/meta"
)

// TopicLag returns how many offsets of a topic its mirror has yet to copy, which is 0 without one. It asks all nodes. The error says
// why the lag is not known, and names neither the mirror nor its source, so any reader of the topic may see it.
func (h *Host) TopicLag(ctx context.Context, id meta.TopicID, name string) (lag int64, _ error) {
	view := h.options.Meta.View()
	t, err := mirrorstate.GetTopic(view, name)
	if err != nil {
		return 0, errors.New("the record of the mirror that copies its topic cannot be read")
	}
	if t == nil || t.ID != id || t.State != partition.Mirroring {
		return 0, nil
	}
	report := h.sharedReport(ctx, t.Mirror)
	partitions := report.Partitions[name]
	state := mirrorapi.Mirroring
	for _, p := range partitions {
		lag += p.Lag
		state = worse(state, p.State)
		// A mirror that waits for its rate does not fetch, so only the manager notices a silent source. Its other problems leave the partitions up to date.
		if len(report.Problems) > 0 && time.Since(time.UnixMilli(p.SeenMs)) > syncInterval {
			state = worse(state, mirrorapi.Failing)
		}
	}
	if state == mirrorapi.Mirroring && len(partitions) < int(t.Partitions(view)) {
		state = "not answering for all partitions"
	}
	if state != mirrorapi.Mirroring {
		return 0, fmt.Errorf("the mirror that copies its topic is %s", state)
	}
	return lag, nil
}

// sharedReport asks the nodes once for concurrent callers, since a report has all topics. It is empty if ctx ends first.
func (h *Host) sharedReport(ctx context.Context, mirror string) *mirrorapi.NodeReport {
	answer := h.reports.DoChan(mirror, func() (any, error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), statusTimeout)
		defer cancel()
		return h.gather(ctx, mirrorapi.NodeStatus, mirror), nil
	})
	select {
	case result := <-answer:
		return result.Val.(*mirrorapi.NodeReport)
	case <-ctx.Done():
		return &mirrorapi.NodeReport{}
	}
}
