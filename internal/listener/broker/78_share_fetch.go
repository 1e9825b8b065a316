package broker

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/group/assignor"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharefetch"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharepartition"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharestate"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// # ShareFetch (78): versions 1-2
//
// Acknowledges records of a share group and acquires more, in a session; see [sharefetch.Connection]. The answer waits until the
// acknowledgements are durable, and then for at most max wait until any record can be acquired; min bytes is not waited for.
// Transaction markers, aborted records and batches that are not due are never sent.
//
//	v2  acquire mode 1, which makes max records exact; renewals, which acquire nothing
//
// Errors: INVALID_REQUEST, SHARE_SESSION_NOT_FOUND, INVALID_SHARE_SESSION_EPOCH, SHARE_SESSION_LIMIT_REACHED. Errors of a
// partition: those of Fetch; NOT_LEADER_OR_FOLLOWER also while the coordinator is away; those of ShareAcknowledge.
func shareFetchAPI() api {
	return api{
		key: 78, name: "ShareFetch", min: 1, max: 2, served: 1, flexible: 0,
		shape: shape{
			text(), text(), fixed(6 * 4), fixed(2).since(2), // group, member; epoch, wait and limits; mode, renewal
			shareTopicsShape(), list(100, fixed(16), listOf(100, fixed(4))), // forgotten
		},
		access: access{group: auth.Read, topics: auth.Read},
		handle: decoding(kmsg.NewPtrShareFetchRequest, (*call).shareFetch),
	}
}

// maxShareFetchBytes bounds the records of a response, which are copied through memory.
const maxShareFetchBytes = 4 << 20

// ackWait is how long a fetch is held whose member must first acknowledge records.
const ackWait = 50 * time.Millisecond

// shareFetchAnswer acquires records when its turn to be written comes.
type shareFetchAnswer struct {
	*shareCall
	partitions []assignor.Partition
	fetch      sharefetch.Fetch
	deadline   time.Time
	traffic    backend.Traffic
	attempts   int // that are finished

	hasForwardedRecords bool
}

func checkShareFetch(req *kmsg.ShareFetchRequest) error {
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			if req.ShareSessionEpoch == sharefetch.OpenEpoch && len(p.AcknowledgementBatches) > 0 {
				return &codedError{codeInvalidRequest, "The first request of a share session cannot acknowledge records."}
			}
		}
	}
	if req.IsRenewAck && req.MaxBytes|req.MinBytes|req.MaxRecords|req.MaxWaitMillis != 0 {
		return &codedError{codeInvalidRequest, "A request that renews locks must have zero sizes and no wait."}
	}
	return nil
}

func (c *call) shareFetch(req *kmsg.ShareFetchRequest) (answer, error) {
	maxWait := min(time.Duration(max(req.MaxWaitMillis, 0))*time.Millisecond, c.server.options.ConnectionsMaxIdle)
	f := &shareFetchAnswer{deadline: c.arrived.Add(maxWait), fetch: sharefetch.Fetch{
		MaxRecords: int64(req.MaxRecords), Exact: req.ShareAcquireMode == 1,
		MaxBytes: int64(min(req.MaxBytes, c.server.options.FetchMaxBytes, maxShareFetchBytes)),
	}}
	err := checkShareFetch(req)
	if err == nil {
		f.shareCall, err = c.beginShare(known(req.GroupID), known(req.MemberID), req.ShareSessionEpoch)
	}
	if err == nil {
		err = f.apply(req)
	}
	if err != nil {
		if errors.Is(err, sharestate.ErrTooManySessions) {
			c.conn.pause(min(maxWait, time.Second)) // clients retry at once
		}
		return c.reply(errorResponse(req, err)), nil
	}
	f.traffic = c.shareTraffic(req)
	return f, nil
}

// apply acknowledges records and updates the session.
func (f *shareFetchAnswer) apply(req *kmsg.ShareFetchRequest) error {
	var add, forget []assignor.Partition
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			id := assignor.Partition{Topic: t.TopicID, Index: p.Partition}
			add = append(add, f.item(id).id)
			var acks []sharepartition.Ack
			for _, b := range p.AcknowledgementBatches {
				acks = append(acks, sharepartition.Ack{First: b.FirstOffset, Last: b.LastOffset, Types: b.AcknowledgeTypes})
			}
			if acks != nil {
				f.acknowledge(id, acks, req.IsRenewAck)
			}
		}
	}
	f.forwardAcks(req.IsRenewAck)
	for _, t := range req.ForgottenTopicsData {
		for _, index := range t.Partitions {
			forget = append(forget, assignor.Partition{Topic: t.TopicID, Index: index})
		}
	}
	if req.ShareSessionEpoch == sharefetch.CloseEpoch {
		f.member.Close()
		return nil
	}
	f.partitions = f.member.Update(add, forget)
	if !f.server.sessions.mayHave(len(f.partitions)) {
		f.member.Close()
		return &codedError{codeInvalidRequest, "The share session names far more partitions than exist."}
	}
	return nil
}

func (f *shareFetchAnswer) write(w *answerWriter) error {
	f.awaitCommits(w.ctx)
	var withinQuota bool
	f.fetch.MaxBytes, withinQuota = w.throttle.fetchBudget(f.fetch.MaxBytes)
	if withinQuota && len(f.partitions) > 0 {
		defer f.releaseBuffer()
		f.collect(w)
		f.confirm(w.ctx)
	}
	if w.ctx.Err() != nil {
		return w.ctx.Err()
	}
	w.throttle.fetched(int64(len(f.fetch.Buffer)))
	f.reportTraffic(w.server)
	return f.send(w, f.response(), len(f.fetch.Buffer)+f.weight())
}

// shareBuffers holds the buffers that records are read into. A waiting fetch has none.
var shareBuffers = sync.Pool{New: func() any { return new([]byte) }}

func (f *shareFetchAnswer) releaseBuffer() {
	if size := cap(f.fetch.Buffer); size > 0 && size <= 2*maxShareFetchBytes {
		shareBuffers.Put(new(f.fetch.Buffer[:0]))
	}
	f.fetch.Buffer = nil
}

// collect tries to acquire records until it has some, a partition fails, the wait is over, or the connection stops reading.
func (f *shareFetchAnswer) collect(w *answerWriter) {
	waker, watched := w.takeWaker(), map[*partition.Log]bool{}
	defer func() {
		w.alarm.stop()
		for log := range watched {
			log.Unwatch(waker)
		}
	}()
	watch := func(log *partition.Log) {
		if !watched[log] {
			watched[log] = true
			log.Watch(waker)
		}
	}
	for f.conn.reading.Err() == nil && f.session.Check() == nil && f.allowed(auth.Read, auth.Group(f.group)) {
		f.fetch.Wait, f.fetch.Buffer = time.Until(f.deadline), *shareBuffers.Get().(*[]byte)
		if f.attempt(watch) || !time.Now().Before(f.deadline) {
			return
		}
		if f.fetch.AwaitsAcks && time.Until(f.deadline) > ackWait {
			f.deadline = time.Now().Add(ackWait)
			f.fetch.Wait = min(f.fetch.Wait, ackWait)
		}
		f.attempts++
		f.releaseBuffer()
		select {
		case <-waker.C():
		case <-w.alarm.start(time.Now().Add(f.fetch.Wait)):
		case <-w.hurry:
		}
	}
}

// confirm withholds the records of the partitions that another node has taken over.
func (f *shareFetchAnswer) confirm(ctx context.Context) {
	for _, it := range f.items {
		if err := it.acquired.Confirm(ctx); err != nil {
			it.acquired, it.fetchErr = sharefetch.Acquired{}, err
		}
	}
}

// attempt visits the partitions once, and reports whether there is something to answer.
func (f *shareFetchAnswer) attempt(watch func(*partition.Log)) (ready bool) {
	topics := f.server.backend.Topics()
	proxied := f.proxiedPartitions(topics)
	leaders := len(proxied)
	for _, id := range f.partitions {
		var got sharefetch.Acquired
		log, leader, err := f.logOf(topics, id)
		if err == nil && log == nil {
			// A leader is asked for all its partitions at the place of the first. Their order changes with each request.
			if partitions := proxied[leader]; partitions != nil && f.fetch.Records == 0 {
				delete(proxied, leader)
				f.fetch.Wait = min(f.fetch.Wait, time.Millisecond) // the leaders do the waiting
				ready = f.fetchAtLeader(leader, partitions, f.leaderWait(leaders)) || ready
			}
			if f.hasForwardedRecords {
				return true
			}
			continue
		}
		if err == nil {
			watch(log)
			got, err = f.member.Acquire(log, &f.fetch)
		}
		if err != nil || len(got.Ranges) > 0 {
			it := f.item(id)
			it.acquired, it.fetchErr, ready = got, err, true
		}
		if f.fetch.Records >= f.fetch.MaxRecords {
			return true
		}
	}
	return ready
}

func (f *shareFetchAnswer) response() kmsg.Response {
	resp := &kmsg.ShareFetchResponse{AcquisitionLockTimeoutMillis: f.member.LockMs(), NodeEndpoints: f.endpoints()}
	for _, items := range f.byTopic() {
		topic := kmsg.ShareFetchResponseTopic{TopicID: items[0].id.Topic}
		for _, it := range items {
			p := kmsg.ShareFetchResponseTopicPartition{
				Partition: it.id.Index, ErrorCode: codeByTopic(it.fetchErr, true), ErrorMessage: message(it.fetchErr),
				AcknowledgeErrorCode: codeByTopic(it.ackErr, true), AcknowledgeErrorMessage: message(it.ackErr), Records: it.acquired.Batches,
			}
			if p.Records == nil {
				p.Records = []byte{} // the field is not nullable
			}
			p.CurrentLeader.LeaderID, p.CurrentLeader.LeaderEpoch = f.redirect(it)
			for _, r := range it.acquired.Ranges {
				p.AcquiredRecords = append(p.AcquiredRecords,
					kmsg.ShareFetchResponseTopicPartitionAcquiredRecord{FirstOffset: r.First, LastOffset: r.Last, DeliveryCount: r.Deliveries})
			}
			topic.Partitions = append(topic.Partitions, p)
		}
		resp.Topics = append(resp.Topics, topic)
	}
	return resp
}
