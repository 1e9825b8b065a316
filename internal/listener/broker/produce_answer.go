package broker

import (
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext"
	"github.com/tidemark-io/tidemark/internal/service/backend"
)

// produceAnswer is the answer to a Produce request whose batches are in their logs but perhaps not yet durable.
type produceAnswer struct {
	correlation int32
	deadline    time.Time
	via         backend.Via
	resp        kmsg.ProduceResponse
	partitions  []kmsg.ProduceResponseTopicPartition // of all topics; resp has slices of it
	appends     []*partition.Append                  // one for each of partitions; nil where it failed
	keys        []pipelineKey                        // one for each of partitions
	pipeline    *pipeline
	details     *details
	window      *window // may be nil

	forwarded    []*forwardedPart
	isToProxy    bool
	hidesLeaders bool
	hasRefused   *atomic.Bool // see [forwarding]; may be nil
}

const (
	producedTopicSize     = int(unsafe.Sizeof(kmsg.ProduceResponseTopic{}))
	producedPartitionSize = int(unsafe.Sizeof(kmsg.ProduceResponseTopicPartition{})+unsafe.Sizeof(pipelineKey{})) + 8
	recordErrorSize       = 128 // with its text
)

func (a *produceAnswer) weight() int {
	n := len(a.resp.Topics)*producedTopicSize + len(a.partitions)*producedPartitionSize
	for i := range a.partitions {
		n += len(a.partitions[i].ErrorRecords) * recordErrorSize
	}
	return n
}

func (a *produceAnswer) write(w *answerWriter) error {
	for i, done := range a.appends {
		if done == nil {
			continue
		}
		if err := w.awaitAppend(done, a.deadline); err != nil {
			if w.ctx.Err() != nil {
				return w.ctx.Err()
			}
			failAfterAppend(&a.partitions[i], err, a.resp.Version)
		}
		if a.keys[i] != (pipelineKey{}) {
			a.pipeline.answered(a.keys[i], done, a.partitions[i].ErrorCode)
		}
	}
	if err := a.awaitForwarded(w.ctx); err != nil {
		return err
	}
	a.noteRefusals()
	if a.window != nil {
		a.window.answered(time.Now())
	}
	a.nameNewLeaders(w.server)
	if a.hidesLeaders {
		a.hideLeaders()
	}
	a.addEndpoints(w.server)
	if a.isToProxy {
		a.resp.UnknownTags.Set(kafkaext.DeadlineTag, w.server.options.Forwarder.Clock())
	}
	a.resp.ThrottleMillis = w.throttle.millis()
	a.details.answers(&a.resp)
	buf := frameStart(w.encoder(a.weight()), a.correlation, a.resp.IsFlexible())
	buf = frameEnd(a.resp.AppendTo(buf), 0)
	err := w.send(buf)
	w.keep(buf)
	return err
}

// failAfterAppend turns the answer for a partition into a failure.
func failAfterAppend(out *kmsg.ProduceResponseTopicPartition, err error, version int16) {
	out.BaseOffset, out.LogAppendTime = -1, -1
	out.ErrorCode = produceCode(err, version)
	out.ErrorMessage = message(err)
}

// addEndpoints adds the addresses of the leaders that the answer names.
func (a *produceAnswer) addEndpoints(s *Server) {
	if a.resp.Version < 10 {
		return
	}
	var leaders []int32
	for i := range a.partitions {
		if id := a.partitions[i].CurrentLeader.LeaderID; id >= 0 {
			leaders = append(leaders, id)
		}
	}
	for _, n := range s.endpoints(a.via, leaders) {
		a.resp.Brokers = append(a.resp.Brokers, kmsg.ProduceResponseBroker{
			NodeID: n.ID, Host: n.Host, Port: n.Port, Rack: optional(n.Rack),
		})
	}
}

// endpoints returns the nodes with the given ids.
func (s *Server) endpoints(via backend.Via, ids []int32) []backend.Node {
	if len(ids) == 0 {
		return nil
	}
	wanted := make(map[int32]bool, len(ids))
	for _, id := range ids {
		wanted[id] = true
	}
	var found []backend.Node
	for _, n := range s.backend.Nodes(via) {
		if wanted[n.ID] {
			found = append(found, n)
		}
	}
	return found
}

// awaitAppend waits until records are durable by their topic's rule. It returns errFlushTimedOut at the deadline.
func (w *answerWriter) awaitAppend(a *partition.Append, deadline time.Time) error {
	select {
	case <-a.Done():
		return a.Err()
	default:
	}
	expired := w.alarm.start(deadline)
	defer w.alarm.stop()
	select {
	case <-a.Done():
		return a.Err()
	case <-expired:
		return errFlushTimedOut
	case <-w.ctx.Done():
		return w.ctx.Err()
	}
}

// takeProduceRequest returns a request to decode into, to reuse its slices.
func (s *Server) takeProduceRequest() *kmsg.ProduceRequest {
	if req, ok := s.produceRequests.Get().(*kmsg.ProduceRequest); ok {
		return req
	}
	return kmsg.NewPtrProduceRequest()
}

// keepTopics is the largest number of topics for which a decoded request is kept for reuse.
const keepTopics = 64

func (s *Server) giveProduceRequest(req *kmsg.ProduceRequest) {
	if cap(req.Topics) > keepTopics {
		return
	}
	clear(req.Topics[:cap(req.Topics)]) // drop references to the frame
	topics := req.Topics[:0]
	*req = kmsg.NewProduceRequest()
	req.Topics = topics
	s.produceRequests.Put(req)
}

// optional returns s, or null when it is empty.
func optional(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}

// nameNewLeaders tells the client where partitions went while their appends waited, which saves it a metadata request.
func (a *produceAnswer) nameNewLeaders(s *Server) {
	for _, t := range a.resp.Topics {
		for i := range t.Partitions {
			out := &t.Partitions[i]
			if out.ErrorCode != codeNotLeaderOrFollower {
				continue
			}
			if _, p, err := findPartition(s.backend.Topics(), t.Topic, out.Partition); err == nil && p.Leader != s.backend.NodeID() {
				out.CurrentLeader.LeaderID, out.CurrentLeader.LeaderEpoch = p.Leader, p.LeaderEpoch
			}
		}
	}
}
