package grouphost

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
	"github.com/tidemark-io/tidemark/internal/engine/group/lag"
	"github.com/tidemark-io/tidemark/internal/engine/group/runner"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharegroup"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/service/observe"
)

// groupsTime bounds how long the metrics and the status page wait for the coordinator. It answers only when its state is
// durable, and a failing disk must not hide itself from operators. A scrape still gets the groups that have answered.
const groupsTime = observe.CollectTimeout - 200*time.Millisecond

// States returns the groups that the metrics and the status page show: those of shards that are loaded.
func (h *Host) States() []observe.GroupState {
	groups := h.groups
	ctx, cancel := context.WithTimeout(h.config.Env.Life, groupsTime)
	defer cancel()
	listing := groups.List(ctx)
	asked := make([]askedGroup, 0, len(listing.Groups))
	for _, g := range listing.Groups {
		var offsets coordinator.Request = &coordinator.Fetch{Group: g.Group, All: true}
		if g.Type == "share" {
			offsets = &coordinator.ShareRequest{Group: g.Group, Op: coordinator.ShareDescribe{}}
		}
		asked = append(asked, askedGroup{
			name: g.Group, state: string(g.State),
			members: groups.Submit(&coordinator.Describe{Group: g.Group}),
			offsets: groups.Submit(offsets),
		})
	}
	states := make([]observe.GroupState, 0, len(asked))
	var commits []*commit
	for _, a := range asked {
		described, _ := answerOf(ctx, a.members).(*coordinator.Description)
		if described == nil || described.Err != nil {
			continue // it has just gone, or time ran out
		}
		offsets := answerOf(ctx, a.offsets)
		if fetched, ok := offsets.(*coordinator.FetchAnswer); ok && fetched.Err == nil {
			commits = appendCommits(commits, len(states), fetched.Topics)
		} else if shared, ok := offsets.(*coordinator.ShareAnswer); ok && shared.Err == nil {
			commits = appendShareCommits(commits, len(states), shared.Offsets)
		} else {
			continue
		}
		states = append(states, observe.GroupState{
			Name: a.name, State: a.state, Members: len(described.Members), Rebalances: described.Rebalances,
		})
	}
	h.addLags(ctx, states, commits)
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

// commit is a group's offset in a partition. Its lag is -1 while unknown.
type commit struct {
	lag.Position
	group int // index among the states

	// A share group also has unfinished records below its offset, and reads past records that are not due.
	share      bool
	unfinished int64
	failed     int64 // of the unfinished; their dead letters are due even after retention has deleted them
}

func newCommit(group int, topic string, partition int32, offset int64) *commit {
	return &commit{Topic: topic, Index: partition, Committed: offset, Lag: -1, group: group}
}

func appendShareCommits(commits []*commit, group int, offsets []sharegroup.Offset) []*commit {
	for _, o := range offsets {
		c := newCommit(group, o.Topic, o.Index, o.Next)
		c.share, c.unfinished, c.failed = true, o.Unfinished, o.Failed
		commits = append(commits, c)
	}
	return commits
}

func appendCommits(commits []*commit, group int, topics []coordinator.FetchedTopic) []*commit {
	for _, t := range topics {
		for _, p := range t.Partitions {
			if p.Err == nil && p.Offset >= 0 {
				commits = append(commits, newCommit(group, t.Topic, p.Partition, p.Offset))
			}
		}
	}
	return commits
}

// addLags measures the commits, and also the other partitions of the topics in which a group has one. All their records are lag.
func (h *Host) addLags(ctx context.Context, states []observe.GroupState, commits []*commit) {
	uncommitted := findUncommitted(commits, func(name string) int {
		topic, exists := h.config.Topics().ByName(name)
		if !exists {
			return 0
		}
		return len(topic.Partitions)
	})
	measured := slices.Clone(commits)
	for _, u := range uncommitted {
		measured = append(measured, u.commit)
	}
	h.measure(ctx, measured)
	add := func(group int, c *commit) {
		if c.Lag >= 0 {
			states[group].Lags = append(states[group].Lags, observe.PartitionLag{Topic: c.Topic, Partition: c.Index, Records: c.Lag})
		}
	}
	for _, c := range commits {
		add(c.group, c)
	}
	for _, u := range uncommitted {
		for _, group := range u.groups {
			add(group, u.commit)
		}
	}
}

// uncommittedPartition is measured once for all the groups that have a commit in its topic, but none in it.
type uncommittedPartition struct {
	*commit
	groups []int
}

func findUncommitted(commits []*commit, partitionsOf func(topic string) int) (all []*uncommittedPartition) {
	type groupTopic struct {
		group int
		topic string
		share bool
	}
	committed := map[groupTopic]map[int32]bool{}
	var order []groupTopic
	for _, c := range commits {
		key := groupTopic{c.group, c.Topic, c.share}
		if committed[key] == nil {
			committed[key] = map[int32]bool{}
			order = append(order, key)
		}
		committed[key][c.Index] = true
	}
	type reading struct {
		lag.Partition
		share bool
	}
	found := map[reading]*uncommittedPartition{}
	for _, key := range order {
		for index := range int32(partitionsOf(key.topic)) {
			if committed[key][index] {
				continue
			}
			at := reading{lag.Partition{Topic: key.topic, Index: index}, key.share}
			if found[at] == nil {
				found[at] = &uncommittedPartition{commit: newCommit(key.group, key.topic, index, -1)}
				found[at].share = key.share
				all = append(all, found[at])
			}
			found[at].groups = append(found[at].groups, key.group)
		}
	}
	return all
}

// measure compares commits with their logs, on whichever node leads them.
func (h *Host) measure(ctx context.Context, commits []*commit) {
	var local []*lag.Position
	remote := map[int32][]*commit{}
	for _, c := range commits {
		if l, _, err := h.config.Lead(c.Topic, c.Index); err == nil {
			c.setExtent(l)
			local = append(local, &c.Position)
		} else if _, p, _ := h.config.Locate(c.Topic, c.Index); p.Leader >= 0 && p.Leader != h.config.Env.NodeID {
			remote[p.Leader] = append(remote[p.Leader], c)
		}
	}
	var asking sync.WaitGroup
	for leader, commits := range remote {
		asking.Go(func() { h.remoteLags(ctx, leader, commits) })
	}
	lag.Measure(ctx, local, h.readLocal)
	asking.Wait()
	for _, c := range commits {
		if c.share && c.Lag >= 0 {
			retained := min(c.Lag+c.unfinished, c.End-c.Start)
			c.Lag = max(retained, c.failed)
		}
	}
}

// setExtent notes which offsets of a log the group can read.
func (c *commit) setExtent(l *partition.Log) {
	o := l.Offsets()
	c.Start, c.End = o.LogStart, o.HighWatermark
	if c.share {
		return
	}
	if due, err := l.ListOffset(context.Background(), partition.Latest, partition.ReadUncommitted); err == nil {
		c.End = due.Offset // on a scheduled topic, the first record that is not due
	}
}

// readLocal is a [lag.Reader] of the logs that this node leads. It does not wait for an object store: that read goes on in the
// background, and a later call finds it cached.
func (h *Host) readLocal(ctx context.Context, offsets map[lag.Partition]int64, maxBytes int) map[lag.Partition][]byte {
	noWait, cancel := context.WithCancel(ctx)
	cancel()
	batches := map[lag.Partition][]byte{}
	for p, offset := range offsets {
		l, _, err := h.config.Lead(p.Topic, p.Index)
		if err != nil || l.Config().Storage == topicconfig.StorageChangelog || ctx.Err() != nil { // a changelog has no markers
			continue
		}
		if read, err := l.Read(noWait, offset, partition.ReadUncommitted, maxBytes, false); err == nil {
			batches[p], _ = read.Records.AppendTo(nil) // the log reports a failed read
			read.Records.Release()
		}
	}
	return batches
}
