package grouphost

import (
	"context"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/coordinator"
	"github.com/tidemark-io/tidemark/coordinator/runner"
	"github.com/tidemark-io/tidemark/observe"
	"github.com/tidemark-io/tidemark/partition"
)

// groupsTime bounds how long the metrics and the status page wait for the coordinator. It answers only when its state is
// durable, and a failing disk must not hide itself from operators.
const groupsTime = 2 * time.Second

// States returns the groups that the metrics and the status page show: those of shards that are loaded.
func (h *Host) States() []observe.GroupState {
	groups := h.groups
	ctx, cancel := context.WithTimeout(h.config.Env.Life, groupsTime)
	defer cancel()
	listing := groups.List(ctx)
	asked := make([]askedGroup, 0, len(listing.Groups))
	for _, g := range listing.Groups {
		asked = append(asked, askedGroup{
			name: g.Group, state: string(g.State),
			members: groups.Submit(&coordinator.Describe{Group: g.Group}),
			offsets: groups.Submit(&coordinator.Fetch{Group: g.Group, All: true}),
		})
	}
	states := make([]observe.GroupState, 0, len(asked))
	var commits []*commit
	for _, a := range asked {
		described, _ := answerOf(ctx, a.members).(*coordinator.Description)
		fetched, _ := answerOf(ctx, a.offsets).(*coordinator.FetchAnswer)
		if described == nil || described.Err != nil || fetched == nil || fetched.Err != nil {
			continue // it has just gone, or time ran out
		}
		commits = appendCommits(commits, len(states), fetched.Topics)
		states = append(states, observe.GroupState{
			Name: a.name, State: a.state, Members: len(described.Members), Rebalances: described.Rebalances,
		})
	}
	h.measure(ctx, commits)
	for _, c := range commits {
		if c.lag >= 0 {
			states[c.group].Lags = append(states[c.group].Lags, observe.PartitionLag{Topic: c.Topic, Partition: c.Partition, Records: c.lag})
		}
	}
	return states
}

// askedGroup is a group and the questions asked about it.
type askedGroup struct {
	name, state      string
	members, offsets *runner.Call
}

// answerOf waits for an answer, and returns nil if ctx ends first.
func answerOf(ctx context.Context, c *runner.Call) coordinator.Answer {
	select {
	case <-c.Done():
		return c.Answer()
	case <-ctx.Done():
		return nil
	}
}

// commit is a group's offset in a partition.
type commit struct {
	coordinator.TopicPartition
	group  int // index among the states
	offset int64
	lag    int64 // -1 if unknown
}

func appendCommits(commits []*commit, group int, topics []coordinator.FetchedTopic) []*commit {
	for _, t := range topics {
		for _, p := range t.Partitions {
			if p.Err == nil && p.Offset >= 0 {
				commits = append(commits, &commit{coordinator.TopicPartition{Topic: t.Topic, Partition: p.Partition}, group, p.Offset, -1})
			}
		}
	}
	return commits
}

// measure compares commits with their logs, on whichever node leads them.
func (h *Host) measure(ctx context.Context, commits []*commit) {
	remote := map[int32][]*commit{}
	for _, c := range commits {
		if l, _, err := h.config.Lead(c.Topic, c.Partition); err == nil {
			c.lag = behind(l, c.offset)
		} else if _, p, _ := h.config.Locate(c.Topic, c.Partition); p.Leader >= 0 && p.Leader != h.config.Env.NodeID {
			remote[p.Leader] = append(remote[p.Leader], c)
		}
	}
	var asking sync.WaitGroup
	for leader, commits := range remote {
		asking.Go(func() { h.remoteLags(ctx, leader, commits) })
	}
	asking.Wait()
}

// A consumer that has read everything may have committed an offset just before the markers that end transactions, and
// stay there forever. So where only a few offsets follow, the records there are read.
const (
	fewOffsets = 16
	fewBytes   = fewOffsets * 128 // of markers, which take 78 each
)

// behind returns how many offsets a group is behind its commit, or 0 when only markers follow.
func behind(l *partition.Log, committed int64) int64 {
	end := l.Offsets().HighWatermark
	n := max(end-committed, 0)
	if n > 0 && n <= fewOffsets && l.OnDisk() && onlyMarkers(l, committed, end) {
		return 0
	}
	return n
}

// onlyMarkers reports whether there are only transaction markers in an offset range. It does not wait for an object
// store: that read goes on in the background, and a later call finds it cached.
func onlyMarkers(l *partition.Log, from, to int64) bool {
	noWait, cancel := context.WithCancel(context.Background())
	cancel()
	read, err := l.ReadContext(noWait, from, partition.ReadUncommitted, fewBytes, false)
	if err != nil {
		return false
	}
	defer read.Records.Release()
	batches, err := read.Records.AppendTo(nil)
	return err == nil && markersReach(batches, to)
}

// markersReach reports whether batches hold only markers up to an offset.
func markersReach(batches []byte, end int64) bool {
	for {
		b, rest, err := batch.Next(batches)
		if err != nil || !b.Attributes().Control() {
			return false
		}
		if batches = rest; b.NextOffset() >= end {
			return true
		}
	}
}
