package assignor_test

import (
	"fmt"
	"iter"
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/group/assignor"
	cg "github.com/tidemark-io/tidemark/internal/engine/group/consumergroup"
	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
	"github.com/tidemark-io/tidemark/internal/engine/group/records"
)

const sessionMs, rebalanceMs = 45_000, 30_000

// catalog is partition counts by topic name, which is one letter.
type catalog map[string]int32

func idOf(name string) [16]byte { return [16]byte{name[0]} }

func (c catalog) ByName(name string) (assignor.Topic, bool) {
	return assignor.Topic{Name: name, ID: idOf(name), Partitions: c[name]}, c[name] > 0
}

func (c catalog) NameOf(id [16]byte) (string, bool) { return string(id[:1]), c[string(id[:1])] > 0 }

// Racks alternates the partitions between "x" and "y". The count of the topic "shift" moves them.
func (c catalog) Racks(id [16]byte) (racks [][]string) {
	for i := range c[string(id[:1])] {
		racks = append(racks, []string{[]string{"x", "y"}[(i+c["shift"])%2]})
	}
	return racks
}

func (c catalog) Names() iter.Seq[string] { return maps.Keys(c) }

// rig is a shard with the group "g" on a compacted log.
type rig struct {
	t       *testing.T
	shard   *coordinator.Shard
	topics  catalog
	maxSize int
	now     int64
	log     [][2][]byte
	ticket  coordinator.Ticket
	answers map[coordinator.Ticket]coordinator.Answer
}

func newRig(t *testing.T) *rig {
	r := &rig{t: t, topics: catalog{"a": 4}, now: 1e12, answers: map[coordinator.Ticket]coordinator.Answer{}}
	r.restart(0)
	return r
}

// restart loads a new shard, after compacting the first n records.
func (r *rig) restart(n int) {
	if r.shard != nil {
		r.deliver(r.shard.Abandon(coordinator.ErrNotCoordinator))
	}
	r.shard = coordinator.NewShard(coordinator.Config{
		NewID: func() string { return fmt.Sprint(r.ticket) }, Topics: r.topics,
		ConsumerSettings: func(string) cg.Settings {
			return cg.Settings{SessionMs: sessionMs, HeartbeatMs: 5000, MaxSize: r.maxSize}
		},
	})
	last := map[string]int{}
	for i, pair := range r.log {
		last[string(pair[0])] = i
	}
	for i, pair := range r.log {
		if i >= n || (last[string(pair[0])] == i && pair[1] != nil) {
			record, err := records.Decode(pair[0], pair[1])
			require.NoError(r.t, err)
			r.shard.Replay(coordinator.Entry{At: int64(i), Record: record, ProducerID: -1})
		}
	}
	r.shard.Loaded(r.now)
}

func (r *rig) encode(all []coordinator.Record) (pairs [][2][]byte) {
	for _, record := range all {
		key, value, err := records.Encode(record)
		require.NoError(r.t, err)
		pairs = append(pairs, [2][]byte{key, value})
	}
	return pairs
}

func (r *rig) state() [][2][]byte { return r.encode(slices.Concat(r.shard.Records()...)) }

func (r *rig) deliver(replies []coordinator.Reply) {
	for _, reply := range replies {
		r.answers[reply.To] = reply.Answer
	}
}

func (r *rig) apply(out *coordinator.Output) {
	for ; out != nil; out = r.shard.Tick(r.now) {
		r.log = append(r.log, r.encode(out.Records)...)
		r.deliver(out.Settle(nil))
	}
}

func (r *rig) pass(ms int64) {
	r.now += ms
	r.apply(r.shard.Tick(r.now))
}

func (r *rig) send(req coordinator.Request) coordinator.Ticket {
	r.ticket++
	r.apply(r.shard.Handle(r.now, r.ticket, req))
	return r.ticket
}

func (r *rig) do(req coordinator.Request) coordinator.Answer { return r.answers[r.send(req)] }

func (r *rig) heartbeat(h cg.Heartbeat) *coordinator.ConsumerHeartbeatAnswer {
	return r.do(&coordinator.ConsumerHeartbeat{Group: "g", Heartbeat: h}).(*coordinator.ConsumerHeartbeatAnswer)
}

func joining(id, instance string) cg.Heartbeat {
	return cg.Heartbeat{MemberID: id, InstanceID: instance, RebalanceMs: rebalanceMs, Topics: []string{"a"}, Owned: []cg.Partition{}}
}

func (r *rig) beat(id string, epoch int32, owned []cg.Partition) *coordinator.ConsumerHeartbeatAnswer {
	return r.heartbeat(cg.Heartbeat{MemberID: id, Epoch: epoch, RebalanceMs: -1, Owned: owned})
}

func (r *rig) commit(id string, epoch, partition int32) error {
	return r.do(&coordinator.Commit{
		Group: "g", MemberID: id, Generation: epoch, RetentionMs: -1,
		Offsets: []coordinator.CommittedOffset{{Topic: "a", TopicID: idOf("a"), Partition: partition}},
	}).Error()
}

func partitions(topic string, indexes ...int32) (all []cg.Partition) {
	for _, index := range indexes {
		all = append(all, cg.Partition{Topic: idOf(topic), Index: index})
	}
	return all
}
