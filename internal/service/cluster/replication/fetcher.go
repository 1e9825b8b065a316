package replication

import (
	"cmp"
	"context"
	"maps"
	"math"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/service/backend"
)

const (
	fetchVersion = 15 // the first with the follower's broker epoch
	fetchWait    = 500 * time.Millisecond
	// A follower syncs once per response, so large responses keep a slow disk busy. It does not pause between fetches, which would
	// save some CPU time with small records, but double their latency.
	fetchBytes, partitionBytes = 16 << 20, 8 << 20
	minBackoff, maxBackoff     = 5 * time.Millisecond, time.Second
	// responseBytes has room for the records of a response and for the headers of its partitions.
	responseBytes = fetchBytes + 1<<20
)

// term is a log and the leader epoch in which it is followed.
type term struct {
	log   *partition.Log
	epoch int32
}

// assignment is the partitions of one fetcher. It is not changed once the fetcher has it.
type assignment map[backend.PartitionID]term

// fetcher copies partitions from one leader over one connection.
type fetcher struct {
	manager *manager
	source  source
	stop    context.CancelFunc

	mu        sync.Mutex
	assigned  assignment
	taken     assignment         // by the session
	isChanged bool               // since it was taken
	interrupt context.CancelFunc // ends the current session

	sessionID int32
	failures  failures
}

// cursor is a partition's state in a fetch session.
type cursor struct {
	term
	at        partition.Position
	inSession bool
	failures  failures
	retry     time.Time
}

// failures counts the failed tries in a row.
type failures int

// persistentFailures take about a second, which is longer than a change of leaders.
const persistentFailures = 9

// next counts a failure and returns the delay before the next try. persistent is true once.
func (n *failures) next() (delay time.Duration, persistent bool) {
	delay = backoff.Policy{Min: minBackoff, Max: maxBackoff}.Delay(int(*n))
	*n++
	return delay, *n == persistentFailures
}

// assign changes the partitions from the next request on. It ends the request under way only for a partition that nobody fetches yet,
// which are those that it adds and that are not in moving.
func (f *fetcher) assign(partitions, moving assignment) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if maps.Equal(f.assigned, partitions) {
		return
	}
	for id, t := range partitions {
		if f.assigned[id] != t && moving[id] != t {
			f.interrupt()
			break
		}
	}
	f.assigned, f.isChanged = partitions, true
}

// take returns the partitions, and whether they have changed since its last call.
func (f *fetcher) take() (_ assignment, isChanged bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	isChanged = f.isChanged
	f.taken, f.isChanged = f.assigned, false
	if isChanged {
		f.manager.wake()
	}
	return f.taken, isChanged
}

func (f *fetcher) hasTaken(id backend.PartitionID, t term) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.taken[id] == t
}

func (f *fetcher) run(life context.Context) {
	for life.Err() == nil {
		ctx, cancel := context.WithCancel(life)
		f.mu.Lock()
		f.interrupt = cancel
		f.mu.Unlock()
		partitions, _ := f.take()
		if err := f.session(ctx, partitions); ctx.Err() == nil {
			f.manager.o.Metrics.FetchErrors.Inc()
			delay, persistent := f.failures.next()
			if persistent {
				f.manager.o.Env.Log.Warn("cannot fetch from the leader; retrying", "leader", f.source.leader, "error", err)
			}
			_ = backoff.Sleep(ctx, delay)
		}
		cancel()
	}
}

// session fetches until an error. After the first request, each names only the partitions that have moved.
func (f *fetcher) session(ctx context.Context, partitions assignment) error {
	conn, err := f.manager.o.Peers.Connect(ctx, f.source.leader)
	if err != nil {
		return err
	}
	defer conn.Close()
	// Outside the heap the buffer takes only the pages that a response has reached, and growing it leaves no garbage.
	if buffer := f.manager.buffers.Take(responseBytes); buffer != nil {
		defer f.manager.buffers.Give(buffer)
		conn.UseBuffer(buffer.Bytes())
	}
	cursors, moved := map[backend.PartitionID]*cursor{}, map[backend.PartitionID]*cursor{}
	forgotten := updateCursors(cursors, moved, partitions)
	var wakeups partition.Wakeups
	for epoch := int32(0); ; {
		if epoch == 0 {
			maps.Copy(moved, cursors)
			forgotten = nil
		}
		req := f.request(ctx, epoch, moved)
		req.ForgottenTopics = append(req.ForgottenTopics, forgotten...)
		answer, err := conn.Request(ctx, req)
		if err != nil {
			return err
		}
		resp := answer.(*kmsg.FetchResponse)
		if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
			return err
		}
		f.sessionID, f.failures, epoch = resp.SessionID, 0, epoch%math.MaxInt32+1
		if resp.SessionID == 0 {
			epoch = 0
		}
		forgotten = nil
		if partitions, isChanged := f.take(); isChanged {
			forgotten = updateCursors(cursors, moved, partitions)
		}
		bytes := 0
		for _, t := range resp.Topics {
			for i := range t.Partitions {
				p := &t.Partitions[i]
				id := backend.PartitionID{Topic: t.TopicID, Index: p.Partition}
				if c := cursors[id]; c != nil && c.inSession { // not if it has changed hands during the request
					bytes += len(p.RecordBatches)
					f.outcome(c, f.apply(c, p, &wakeups))
					moved[id] = c
				}
			}
		}
		wakeups.Send()
		f.manager.o.Metrics.FetchedBytes.Add(float64(bytes))
		f.manager.throttle.Wait(ctx, bytes, f.source.rate, 0)
		if resp.SessionID == 0 && len(resp.Topics) == 0 { // every partition is backing off
			_ = backoff.Sleep(ctx, time.Duration(req.MaxWaitMillis)*time.Millisecond)
		}
	}
}

// updateCursors leaves a cursor for each of the partitions, with the new ones in moved. It returns what the session is to forget.
func updateCursors(cursors, moved map[backend.PartitionID]*cursor, partitions assignment) (forgotten []kmsg.FetchRequestForgottenTopic) {
	for id, c := range cursors {
		if _, stays := partitions[id]; stays {
			continue
		}
		delete(cursors, id)
		delete(moved, id)
		if c.inSession {
			forgotten = append(forgotten, kmsg.FetchRequestForgottenTopic{TopicID: id.Topic, Partitions: []int32{id.Index}})
		}
	}
	for id, t := range partitions {
		if c := cursors[id]; c == nil || c.term != t {
			cursors[id] = &cursor{term: t}
			moved[id] = cursors[id]
		}
	}
	return forgotten
}

// request waits until the moved partitions are durable, and takes them out of moved. Those that are backing off stay in it,
// and leave the session meanwhile.
func (f *fetcher) request(ctx context.Context, epoch int32, moved map[backend.PartitionID]*cursor) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.SessionID, req.SessionEpoch = fetchVersion, f.sessionID, epoch
	req.ReplicaState.ID, req.ReplicaState.Epoch = f.manager.o.Env.NodeID, int64(f.manager.o.BrokerEpoch)
	req.MinBytes, req.MaxBytes = 1, fetchBytes
	if f.source.rate > 0 {
		req.MaxBytes = int32(min(f.source.rate/4+1, fetchBytes))
	}
	wait, now := min(fetchWait, f.manager.o.MaxLag/4), time.Now()
	topics := map[backend.TopicID][]kmsg.FetchRequestTopicPartition{}
	for id, c := range moved {
		before := c.at
		if !c.retry.After(now) {
			var err error
			if c.at, err = c.log.Replica().Position(ctx); err != nil || c.at.LeaderEpoch != c.epoch {
				f.outcome(c, cmp.Or(err, partition.ErrFenced))
			}
		}
		if c.retry.After(now) {
			if c.inSession {
				req.ForgottenTopics = append(req.ForgottenTopics, kmsg.FetchRequestForgottenTopic{TopicID: id.Topic, Partitions: []int32{id.Index}})
			}
			c.inSession, wait = false, min(wait, c.retry.Sub(now))
			continue
		}
		delete(moved, id)
		if epoch != 0 && c.inSession && c.at == before { // only its high watermark has moved
			continue
		}
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition, p.PartitionMaxBytes, p.CurrentLeaderEpoch = id.Index, partitionBytes, c.epoch
		p.FetchOffset, p.LastFetchedEpoch, p.LogStartOffset = c.at.LogEnd, c.at.LastEpoch, c.at.LogStart
		topics[id.Topic], c.inSession = append(topics[id.Topic], p), true
	}
	for id, partitions := range topics {
		req.Topics = append(req.Topics, kmsg.FetchRequestTopic{TopicID: id, Partitions: partitions})
	}
	req.MaxWaitMillis = int32(wait.Milliseconds()) + 1
	return req
}

// apply applies the leader's answer for one partition.
func (f *fetcher) apply(c *cursor, p *kmsg.FetchResponseTopicPartition, wakeups *partition.Wakeups) error {
	replica := c.log.Replica()
	switch {
	case p.ErrorCode == kerr.OffsetOutOfRange.Code && p.LogStartOffset >= 0:
		f.manager.o.Env.Log.Info("a replica is outside the leader's log and restarts at its beginning",
			"partition", c.log.String(), "log_end", c.at.LogEnd, "leader_log_start", p.LogStartOffset)
		return replica.Reset(c.at, p.LogStartOffset)
	case p.ErrorCode == kerr.OffsetMovedToTieredStorage.Code && p.LogStartOffset >= 0:
		ctx, cancel := context.WithTimeout(f.manager.o.Env.Life, minBackoff) // the other partitions do not wait for the store
		defer cancel()
		return replica.SkipTiered(ctx, c.at, p.LogStartOffset)
	case p.ErrorCode != 0:
		return kerr.ErrorForCode(p.ErrorCode)
	case p.DivergingEpoch.Epoch >= 0 && p.LogStartOffset > 0 && p.DivergingEpoch.EndOffset <= p.LogStartOffset:
		// The logs may diverge earlier than the leader can tell, and the records there must not leave a transaction open.
		return replica.Reset(c.at, p.LogStartOffset)
	case p.DivergingEpoch.Epoch >= 0:
		end, err := replica.Truncate(c.at, p.DivergingEpoch.Epoch, p.DivergingEpoch.EndOffset)
		if err == nil {
			f.manager.o.Metrics.Truncations.Inc()
			f.manager.o.Env.Log.Info("truncated records that the leader does not have", "partition", c.log.String(), "from", c.at.LogEnd, "to", end)
		}
		return err
	}
	emptied, err := replica.Continue(c.at, backend.GenerationOf(p), p.LogStartOffset)
	if err != nil {
		return err
	}
	if emptied {
		f.manager.o.Env.Log.Info("a replica may have missed tombstones or markers that compaction has removed, and copies the log again",
			"partition", c.log.String(), "log_end", c.at.LogEnd, "leader_log_start", p.LogStartOffset)
		return nil
	}
	return replica.Append(wakeups, c.at, p.RecordBatches, p.HighWatermark, p.LogStartOffset)
}

// outcome makes a partition back off after an error.
func (f *fetcher) outcome(c *cursor, err error) {
	if err == nil {
		c.failures = 0
		return
	}
	delay, persistent := c.failures.next()
	c.retry = time.Now().Add(delay)
	if persistent {
		f.manager.o.Metrics.FetchErrors.Inc()
		f.manager.o.Env.Log.Warn("a partition cannot be replicated; retrying", "partition", c.log.String(), "leader", f.source.leader, "error", err)
	}
}
