package node

import (
	"context"
	"time"

	"github.com/tidemark-io/tidemark/internal/service/observe"
)

// traceTime is how long a closing node waits for the receiver of spans.
const traceTime = 2 * time.Second

// openTraces opens the exporter of spans, if a receiver is configured. It is closed last, so that it can send every span.
func (n *baseStage) openTraces() error {
	c := n.config
	traces, err := observe.NewTraces(n.env.Reg, n.log, observe.TraceOptions{
		Endpoint: c.TraceEndpoint, Ratio: max(c.TraceSampleRatio, 0), Version: c.Version, Node: c.NodeID, Now: c.Now,
	})
	if err != nil || traces == nil {
		return err
	}
	n.env.Traces = traces
	n.undo("traces", func(ctx context.Context) error {
		bounded, cancel := context.WithTimeout(ctx, traceTime)
		defer cancel()
		if err := traces.Close(bounded); err != nil {
			n.log.Warn("the last spans were not sent", "error", err)
		}
		return nil
	})
	return nil
}
