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
	pages map[int64][]sharestate.Range // the slices are replaced, never modified
}

// Load hands the state of a partition to its leader, and fences everyone who loaded it before. The error is sharestate.ErrFenced.
func (g *Group) Load(id assignor.Partition, leaderEpoch int32) (state sharestate.State, token int32, err error) {
	position := Position{Next: -1, LeaderEpoch: leaderEpoch, Token: g.host.NewToken()}
	if p := g.partitions[id]; p != nil {
		if leaderEpoch < p.LeaderEpoch {
			return state, 0, sharestate.ErrFenced
		}
		position.Next = p.Next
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
	for _, page := range slices.Sorted(maps.Keys(change.Pages)) {
		r, ranges := Record{Kind: PageKind, Partition: id, Page: page}, change.Pages[page]
		if len(ranges) > 0 {
			r.Value = ranges
		}
		if !slices.Equal(ranges, p.pages[page]) {
			g.write(r)
		}
	}
	if change.Next != p.Next {
		g.write(Record{Kind: PositionKind, Partition: id, Value: Position{change.Next, p.LeaderEpoch, token}})
	}
	return nil
}

// Reset makes every record from an offset on undelivered, and every earlier one finished.
func (g *Group) Reset(id assignor.Partition, offset int64) {
	g.Forget(id)
	g.write(Record{Kind: PositionKind, Partition: id, Value: Position{Next: offset, Token: g.host.NewToken()}})
}

// Forget deletes the state of a partition.
func (g *Group) Forget(id assignor.Partition) {
	if p := g.partitions[id]; p != nil {
		for _, page := range slices.Sorted(maps.Keys(p.pages)) {
			g.write(Record{Kind: PageKind, Partition: id, Page: page})
		}
		g.write(Record{Kind: PositionKind, Partition: id})
	}
}

// Partitions returns the partitions that have state, in order.
func (g *Group) Partitions() []assignor.Partition {
	return slices.SortedFunc(maps.Keys(g.partitions), func(a, b assignor.Partition) int {
		return cmp.Or(bytes.Compare(a.Topic[:], b.Topic[:]), cmp.Compare(a.Index, b.Index))
	})
}

// Offset is how far a group has come in a partition.
type Offset struct {
	Topic string
	assignor.Partition
	Start       int64 // the first unfinished offset
	Next        int64 // the first offset that the group has not looked at
	Unfinished  int64 // how many offsets below Next are unfinished
	LeaderEpoch int32
}

// Offsets returns the position in each existing partition that has one, grouped by topic.
func (g *Group) Offsets() (all []Offset) {
	for _, id := range g.Partitions() {
		p := g.partitions[id]
		if name, exists := g.host.Catalog.NameOf(id.Topic); exists && p.Next >= 0 {
			start, unfinished := sharestate.State{Next: p.Next, Pages: p.pages}.Progress()
			all = append(all, Offset{name, id, start, p.Next, unfinished, p.LeaderEpoch})
		}
	}
	return all
}
