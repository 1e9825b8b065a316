package assignor_test

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/group/assignor"
	cg "github.com/tidemark-io/tidemark/internal/engine/group/consumergroup"
	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
)

// consumer is a simulated client. It starts reading a partition at once and stops as late as it may.
type consumer struct {
	id, instance string
	epoch        int32
	reading      []cg.Partition

	// The consumer protocol.
	assigned []cg.Partition
	regex    bool
	assignor string
	synced   bool // the server has its subscription and partitions

	// The classic protocol.
	classic, cooperative bool
	waiting              coordinator.Ticket
}

var subscribed = []string{"a", "b"}

func (c *consumer) step(r *rig, loseResponse bool) {
	if c.classic {
		c.stepClassic(r)
		return
	}
	c.reading = c.assigned
	h := cg.Heartbeat{MemberID: c.id, Epoch: c.epoch, RebalanceMs: -1}
	if !c.synced {
		h.InstanceID, h.Assignor, h.RebalanceMs, h.Owned = c.instance, c.assignor, rebalanceMs, append([]cg.Partition{}, c.reading...)
		h.Topics = slices.Clone(subscribed)
		if c.regex {
			h.Topics, h.Regex = nil, new("a|b")
		}
	}
	a := r.heartbeat(h)
	c.synced = false
	switch {
	case loseResponse:
	case a.Err != nil:
		require.Contains(r.t, []error{cg.ErrFencedEpoch, cg.ErrUnreleasedInstance}, a.Err)
		c.epoch, c.reading, c.assigned = 0, nil, nil
	case a.HasAssignment && !slices.Equal(a.Assignment, c.assigned):
		c.epoch, c.assigned, c.reading = a.Epoch, a.Assignment, slices.Concat(c.reading, a.Assignment)
	default:
		c.epoch, c.synced = a.Epoch, true
	}
}

func (c *consumer) stepClassic(r *rig) {
	switch a := r.answers[c.waiting].(type) {
	case nil:
		if c.waiting == 0 {
			c.join(r, nil)
		}
	case *coordinator.JoinAnswer:
		c.id = a.MemberID
		if a.Err != nil {
			c.join(r, a.Err)
			return
		}
		c.epoch = a.Generation
		c.waiting = r.send(&coordinator.Sync{Group: "g", MemberID: c.id, InstanceID: c.instance, Generation: c.epoch, Assignments: lead(r, a.Members)})
	case *coordinator.SyncAnswer:
		if a.Err != nil {
			c.join(r, a.Err)
			return
		}
		var assignment kmsg.ConsumerMemberAssignment
		require.NoError(r.t, assignment.ReadFrom(a.Assignment))
		before := c.reading
		c.reading = nil
		for _, t := range assignment.Topics {
			c.reading = append(c.reading, partitions(t.Topic, t.Partitions...)...)
		}
		r.answers[c.waiting] = (&coordinator.Done{})
		if slices.ContainsFunc(before, func(p cg.Partition) bool { return !slices.Contains(c.reading, p) }) {
			c.join(r, nil)
		}
	default:
		if err := r.do(&coordinator.Heartbeat{Group: "g", MemberID: c.id, InstanceID: c.instance, Generation: c.epoch}).Error(); err != nil {
			c.join(r, err)
		}
	}
}

func (c *consumer) join(r *rig, cause error) {
	unknown := errors.Is(cause, cg.ErrUnknownMember) || errors.Is(cause, cg.ErrFencedInstance)
	if unknown {
		c.id = ""
	}
	if !c.cooperative || unknown || errors.Is(cause, cg.ErrIllegalGeneration) {
		c.reading = nil
	}
	s := kmsg.ConsumerMemberMetadata{Version: 1, Topics: subscribed}
	assignor.ByTopic(c.reading, func(id [16]byte, indexes []int32) {
		s.OwnedPartitions = append(s.OwnedPartitions, kmsg.ConsumerMemberMetadataOwnedPartition{Topic: string(id[:1]), Partitions: indexes})
	})
	c.waiting = r.send(&coordinator.Join{
		Group: "g", MemberID: c.id, InstanceID: c.instance, SessionMs: sessionMs, RebalanceMs: rebalanceMs, RequireKnownID: true,
		ProtocolType: "consumer", Protocols: []coordinator.Protocol{{Name: "sticky", Metadata: s.AppendTo(nil)}},
	})
}

// lead assigns as a cooperative leader does: a partition that changes hands goes to nobody in this generation.
func lead(r *rig, joined []coordinator.JoinedMember) map[string][]byte {
	members, owned := make([]assignor.Member, len(joined)), []cg.Partition{}
	for i, m := range joined {
		var s kmsg.ConsumerMemberMetadata
		require.NoError(r.t, s.ReadFrom(m.Metadata))
		members[i].Topics = s.Topics
		for _, t := range s.OwnedPartitions {
			members[i].Previous = append(members[i].Previous, partitions(t.Topic, t.Partitions...)...)
		}
		owned = append(owned, members[i].Previous...)
	}
	a, _ := r.topics.ByName("a")
	b, _ := r.topics.ByName("b")
	assignments := map[string][]byte{}
	for i, target := range assignor.Uniform(members, []assignor.Topic{a, b}, nil) {
		var assignment kmsg.ConsumerMemberAssignment
		for _, p := range target {
			if !slices.Contains(owned, p) || slices.Contains(members[i].Previous, p) {
				assignment.Topics = append(assignment.Topics, kmsg.ConsumerMemberAssignmentTopic{Topic: string(p.Topic[:1]), Partitions: []int32{p.Index}})
			}
		}
		assignments[joined[i].ID] = assignment.AppendTo(nil)
	}
	return assignments
}

func (c *consumer) leave(r *rig) {
	switch {
	case c.classic:
		r.send(&coordinator.Leave{Group: "g", Members: []coordinator.LeavingMember{{ID: c.id, InstanceID: c.instance}}})
	case c.instance != "":
		r.heartbeat(cg.Heartbeat{MemberID: c.id, InstanceID: c.instance, Epoch: cg.StaticLeaveEpoch})
	default:
		r.beat(c.id, cg.LeaveEpoch, nil)
	}
}

// Members of both protocols join, leave and die, responses are lost, topics grow, and the coordinator restarts from a
// partly compacted log.
func TestNoPartitionHasTwoReadersAndEachEndsWithOne(t *testing.T) {
	seeds, _ := strconv.Atoi(os.Getenv("CONSUMER_GROUP_SEEDS"))
	for seed := range sweep.Seeds(t, max(seeds, sweep.Count(40, 150))) {
		if !t.Run(fmt.Sprint(seed), func(t *testing.T) { simulate(t, seed) }) {
			return
		}
	}
}

func simulate(t *testing.T, seed uint64) {
	random, r := rand.New(rand.NewPCG(seed, 0)), newRig(t)
	oneIn := func(n int) bool { return random.IntN(n) == 0 }
	mixed, live := seed%3 > 0, map[int]*consumer{}
	readers := func() int {
		reader := map[cg.Partition]*consumer{}
		for _, c := range live {
			for _, p := range c.reading {
				if other := reader[p]; other != nil && other != c {
					t.Fatalf("%s and %s both read %c-%d", c.id, other.id, p.Topic[0], p.Index)
				}
				reader[p] = c
			}
		}
		return len(reader)
	}
	round := func() { // nobody who lives is slow enough to time out
		for _, slot := range slices.Sorted(maps.Keys(live)) {
			live[slot].step(r, false)
			readers()
		}
		r.pass(3000)
	}
	for step := range 300 {
		slot := random.IntN(5)
		switch c := live[slot]; {
		case oneIn(30):
			before := r.state()
			r.restart(random.IntN(len(r.log) + 1))
			require.Equal(t, before, r.state())
		case oneIn(10):
			round()
		case oneIn(30) && !mixed: // a classic leader would have to notice
			r.topics[subscribed[random.IntN(2)]]++
		case c == nil:
			c = &consumer{classic: mixed && !oneIn(4), cooperative: seed%3 == 2, regex: oneIn(2), assignor: []string{"", "range", "uniform"}[random.IntN(3)]}
			if !c.classic {
				c.id = fmt.Sprint("member-", step)
			}
			live[slot] = c
			if slot < 2 {
				c.instance = fmt.Sprint("instance-", slot)
			}
		case oneIn(12):
			delete(live, slot)
			if !oneIn(4) {
				c.leave(r)
			}
		default:
			c.step(r, oneIn(8))
		}
		readers()
	}
	for range 70 {
		round()
	}
	if len(live) > 0 {
		require.EqualValues(t, r.topics["a"]+r.topics["b"], readers())
		listed := r.do(&coordinator.List{}).(*coordinator.Listing).Groups[0]
		require.Equal(t, coordinator.Stable, listed.State)
		require.Equal(t, slices.ContainsFunc(slices.Collect(maps.Values(live)), func(c *consumer) bool { return !c.classic }), listed.Type == "consumer")
	}
}
