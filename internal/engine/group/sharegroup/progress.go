package sharegroup

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"github.com/tidemark-io/tidemark/internal/engine/group/assignor"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharestate"
)

// Position is the state of a share-partition apart from its pages.
type Position struct {
	Next        int64
	LeaderEpoch int32 // of the leader that loaded it last
	Token       int32 // that writes must carry; random, so that it also fences across the deletion of a group
}

type progress struct {
	Position
	pages   map[int64][]sharestate.Range // the slices are replaced, never modified
	givenUp sharestate.GivenUp
}

// meetTopic records the partitions of a topic that is new to the group, as having no position yet. share.auto.offset.reset applies
// only to those. So a partition without state, in a topic that has some, was added later and starts at offset 0.
//
// So does a whole topic that a member was waiting for, such as the changelog of a table, which appears with the first partition.
func (g *Group) meetTopic(id [16]byte) {
	if g.topics[id] > 0 {
		return
	}
	t, next := g.lookUp(id), int64(-1)
	if g.awaits(t) {
		next = 0
	}
	for index := range t.Partitions {
		g.setPosition(assignor.Partition{Topic: id, Index: index}, next)
	}
}

// awaits reports whether a member's last heartbeat asked for a topic before it existed.
func (g *Group) awaits(t assignor.Topic) bool {
	isSame := func(other assignor.Topic) bool { return other.ID == t.ID }
	for _, m := range g.members {
		if m.assigned != nil && slices.Contains(m.Topics, t.Name) && !slices.ContainsFunc(m.assigned, isSame) {
			return true
		}
	}
	return false
}

// lookUp returns a topic without a name or partitions if it does not exist.
func (g *Group) lookUp(id [16]byte) assignor.Topic {
	name, _ := g.host.Catalog.NameOf(id)
	t, exists := g.host.Catalog.ByName(name)
	if !exists || t.ID != id {
		return assignor.Topic{}
	}
	return t
}

// setPosition also fences the leader that has loaded the partition.
func (g *Group) setPosition(id assignor.Partition, next int64) {
	position := Position{Next: next, LeaderEpoch: g.host.Rewinds(id).Epoch(), Token: g.host.NewToken()} // no earlier rewind applies to it
	g.write(Record{Kind: PositionKind, Partition: id, Value: position})
}

// Load hands the state of a partition to its leader, and fences everyone who loaded it before. The error is sharestate.ErrFenced.
func (g *Group) Load(id assignor.Partition, leaderEpoch int32) (state sharestate.State, token int32, err error) {
	g.meetTopic(id.Topic)
	position := Position{LeaderEpoch: leaderEpoch, Token: g.host.NewToken()}
	if p := g.partitions[id]; p != nil {
		if leaderEpoch < p.LeaderEpoch {
			return state, 0, sharestate.ErrFenced
		}
		state = g.state(id, p)
		g.writePages(id, p.pages, state.Pages)
		position.Next = state.Next
	}
	g.write(Record{Kind: PositionKind, Partition: id, Value: position})
	return sharestate.State{Next: position.Next, Pages: maps.Clone(g.partitions[id].pages)}, position.Token, nil
}

// Store applies a change of the leader that holds the token, and keeps its slices. Errors are sharestate.ErrFenced and sharestate.ErrInvalid.
func (g *Group) Store(id assignor.Partition, token int32, change sharestate.State) error {
	p := g.partitions[id]
	switch {
	case p == nil || p.Token != token:
		return sharestate.ErrFenced
	case !change.Valid():
		return sharestate.ErrInvalid
	}
	if len(change.GivenUp) > 0 {
		g.write(Record{Kind: GivenUpKind, Partition: id, Value: p.givenUp.With(change.GivenUp)})
	}
	g.writePages(id, change.Pages, change.Pages)
	if change.Next != p.Next {
		g.write(Record{Kind: PositionKind, Partition: id, Value: Position{change.Next, p.LeaderEpoch, token}})
	}
	return nil
}

// state returns the progress in a partition without the offsets that it has lost since the last load. The caller owns the map.
func (g *Group) state(id assignor.Partition, p *progress) sharestate.State {
	end := p.Next
	if rewound, found := g.host.Rewinds(id).EndAfter(p.LeaderEpoch); found {
		end = min(end, rewound)
	}
	return sharestate.State{Next: p.Next, Pages: p.pages}.Below(end)
}

// writePages gives the pages that are among the keys of which the ranges that they have in pages.
func (g *Group) writePages(id assignor.Partition, which, pages map[int64][]sharestate.Range) {
	for _, page := range slices.Sorted(maps.Keys(which)) {
		r, ranges := Record{Kind: PageKind, Partition: id, Page: page}, pages[page]
		if len(ranges) > 0 {
			r.Value = ranges
		}
		if !slices.Equal(ranges, g.partitions[id].pages[page]) {
			g.write(r)
		}
	}
}

// Reset makes every record from an offset on undelivered, and every earlier one finished.
func (g *Group) Reset(id assignor.Partition, offset int64) {
	g.meetTopic(id.Topic)
	g.deleteState(id)
	g.setPosition(id, offset)
}

// Forget deletes the progress in some partitions, so that share.auto.offset.reset applies to them again.
func (g *Group) Forget(chosen func(assignor.Partition) bool) {
	var forgotten []assignor.Partition
	for _, id := range g.knownPartitions() {
		if chosen(id) {
			g.deleteState(id)
			forgotten = append(forgotten, id)
		}
	}
	for _, id := range forgotten {
		if g.topics[id.Topic] > 0 { // it would count as added
			g.setPosition(id, -1)
		}
	}
}

func (g *Group) deleteState(id assignor.Partition) {
	if p := g.partitions[id]; p != nil {
		for _, page := range slices.Sorted(maps.Keys(p.pages)) {
			g.write(Record{Kind: PageKind, Partition: id, Page: page})
		}
		if p.givenUp.Total > 0 {
			g.write(Record{Kind: GivenUpKind, Partition: id})
		}
		g.write(Record{Kind: PositionKind, Partition: id})
	}
}

// Partitions returns the partitions that have state, in order.
func (g *Group) Partitions() []assignor.Partition {
	return slices.SortedFunc(maps.Keys(g.partitions), comparePartitions)
}

// knownPartitions is [Group.Partitions] with those that were added to their topics.
func (g *Group) knownPartitions() []assignor.Partition {
	all := slices.Collect(maps.Keys(g.partitions))
	for topic := range g.topics {
		for index := range g.lookUp(topic).Partitions {
			if id := (assignor.Partition{Topic: topic, Index: index}); g.partitions[id] == nil {
				all = append(all, id)
			}
		}
	}
	slices.SortFunc(all, comparePartitions)
	return all
}

func comparePartitions(a, b assignor.Partition) int {
	return cmp.Or(bytes.Compare(a.Topic[:], b.Topic[:]), cmp.Compare(a.Index, b.Index))
}

// Offset is how far a group has come in a partition.
type Offset struct {
	Topic string
	assignor.Partition
	Start       int64 // the first unfinished offset
	Next        int64 // the first offset that the group has not looked at
	Unfinished  int64 // how many offsets below Next are unfinished
	LeaderEpoch int32
	Failed      int64 // how many of the unfinished wait for the dead-letter topic
	GivenUp     sharestate.GivenUp
	Ranges      [][2]int64 // the first and last offsets of the unfinished, in no order
}

// Offsets returns the position in each existing partition that has one, grouped by topic.
func (g *Group) Offsets() (all []Offset) {
	for _, id := range g.knownPartitions() {
		p := g.partitions[id]
		if p == nil {
			p = &progress{} // added, and not read yet
		}
		if name, exists := g.host.Catalog.NameOf(id.Topic); exists && p.Next >= 0 {
			state := g.state(id, p)
			start, unfinished := state.Progress()
			all = append(all, Offset{name, id, start, state.Next, unfinished, p.LeaderEpoch, state.Failed(), p.givenUp, boundsOf(state)})
		}
	}
	return all
}

func boundsOf(state sharestate.State) (bounds [][2]int64) {
	for _, ranges := range state.Pages {
		for _, r := range ranges {
			bounds = append(bounds, [2]int64{r.First, r.Last})
		}
	}
	return bounds
}
