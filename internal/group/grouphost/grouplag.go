package grouphost

import (
	"context"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/coordinator"
	"github.com/tidemark-io/tidemark/coordinator/runner"
	"github.com/tidemark-io/tidemark/internal/group/share/sharegroup"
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

	// A share group also has unfinished records below its offset, and reads past records that are not due.
	share      bool
	unfinished int64
	retained   int64 // offsets in the log, which bound the lag
}

func appendShareCommits(commits []*commit, group int, offsets []sharegroup.Offset) []*commit {
	for _, o := range offsets {
		commits = append(commits, &commit{
			TopicPartition: coordinator.TopicPartition{Topic: o.Topic, Partition: o.Index},
			group:          group, offset: o.Next, lag: -1, share: true, unfinished: o.Unfinished,
		})
	}
	return commits
}

func appendCommits(commits []*commit, group int, topics []coordinator.FetchedTopic) []*commit {
	for _, t := range topics {
		for _, p := range t.Partitions {
			if p.Err == nil && p.Offset >= 0 {
				commits = append(commits, &commit{
					TopicPartition: coordinator.TopicPartition{Topic: t.Topic, Partition: p.Partition}, group: group, offset: p.Offset, lag: -1,
				})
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
			c.measureLocal(l)
		} else if _, p, _ := h.config.Locate(c.Topic, c.Partition); p.Leader >= 0 && p.Leader != h.config.Env.NodeID {
			remote[p.Leader] = append(remote[p.Leader], c)
		}
	}
	var asking sync.WaitGroup
	for leader, commits := range remote {
		asking.Go(func() { h.remoteLags(ctx, leader, commits) })
	}
	asking.Wait()
	for _, c := range commits {
		if c.share && c.lag >= 0 {
			c.lag = min(c.lag+c.unfinished, c.retained)
		}
	}
}

func (c *commit) measureLocal(l *partition.Log) {
	o := l.Offsets()
	end := o.HighWatermark
	if c.share {
		c.retained = end - o.LogStart
	} else if due, err := l.ListOffset(partition.Latest, partition.ReadUncommitted); err == nil {
		end = due.Offset // on a scheduled topic, the first record that is not due
	}
	c.lag = behind(l, c.offset, end)
}

// A consumer that has read everything may have committed an offset just before the markers that end transactions, and
// stay there forever. So where only a few offsets follow, the records there are read.
const (
	fewOffsets = 16
	fewBytes   = fewOffsets * 128 // of markers, which take 78 each
)

// behind returns how many offsets a group is behind its commit, or 0 when only markers follow.
func behind(l *partition.Log, committed, end int64) int64 {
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
