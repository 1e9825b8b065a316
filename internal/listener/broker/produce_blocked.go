package broker

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/service/backend"
)

// idempotentWindow is how many requests an idempotent producer may have in flight.
const idempotentWindow = 5

// pace expedites the request's appends if it fills the connection's [window]. What the protocol says of the window need not be learned.
func (p *producing) pace(a *produceAnswer) (blocked bool) {
	a.window = &p.conn.window
	f := a.window.sent(p.arrived)
	isAtLimit := f.unanswered >= p.server.options.QueuedMaxRequests ||
		(f.unanswered >= idempotentWindow && slices.ContainsFunc(p.req.Topics, hasProducerID))
	blocked = isAtLimit || f.isFull || p.req.TransactionID != nil // a transaction cannot end before its records are acknowledged
	if p.isFromProxy {                                            // which has seen all the producer's requests
		blocked = p.isBlockedAtProxy
	} else if isAtLimit || (f.isFull && f.isSlow) {
		p.reportBlocked(a, f.unanswered)
	}
	if blocked {
		a.expedite()
	}
	return blocked
}

func hasProducerID(t kmsg.ProduceRequestTopic) bool {
	if len(t.Partitions) == 0 {
		return false
	}
	h, err := batch.ParseHeader(t.Partitions[0].Records)
	return err == nil && h.ProducerID >= 0
}

// expedite tells the logs that the producer is blocked. It follows the last append, so that one write covers the request.
func (a *produceAnswer) expedite() {
	for _, done := range a.appends {
		if done != nil {
			done.Expedite()
		}
	}
}

// reportBlocked emits [backend.ProducerBlocked] if the request appended to an object topic.
func (p *producing) reportBlocked(a *produceAnswer, unanswered int) {
	e := backend.ProducerBlocked{Remote: p.conn.info.Remote, ClientID: p.clientID, Requests: unanswered}
	n := 0
	for i, t := range p.req.Topics {
		for j, sent := range t.Partitions {
			_, isForwarded := p.forwarded[&t.Partitions[j]]
			waitsForStore := isForwarded || (a.appends[n] != nil && !p.found[i].topic.Config.Storage.OnDisk())
			if waitsForStore && len(sent.Records) > e.LargestBatch {
				e.Topic = p.found[i].topic.Name
				e.LargestBatch = len(sent.Records)
			}
			n++
		}
	}
	if e.Topic != "" {
		p.server.events.ProducerBlocked(e)
	}
}
