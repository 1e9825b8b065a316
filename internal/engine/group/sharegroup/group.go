// Package sharegroup is the coordinator's state machine of one share group: its members, and its durable progress in each
// partition. Every member is assigned all partitions of its topics, so nobody idles while there is work and a member that comes or
// goes affects no other.
package sharegroup

import (
	"maps"
	"slices"

	"github.com/tidemark-io/tidemark/internal/base/timerheap"
	"github.com/tidemark-io/tidemark/internal/engine/group/assignor"
	"github.com/tidemark-io/tidemark/internal/engine/group/consumergroup"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharestate"
	"github.com/tidemark-io/tidemark/internal/engine/partition/rewind"
)

// Host is what a group needs of its shard.
type Host struct {
	Catalog  consumergroup.Catalog
	Timers   *timerheap.Heap
	Now      func() int64 // ms
	Settings func() consumergroup.Settings
	NewToken func() int32 // at random
	Append   func(Record) // the group reflects the record already
	// Rewinds returns the history of a partition. If it is nil, no partition has lost records.
	Rewinds func(assignor.Partition) rewind.History
}

// Kind says what a record holds.
type Kind int8

// The kinds of record, with the types of their values.
const (
	GroupKind    Kind = iota // int32, the group epoch
	MemberKind               // Member
	PositionKind             // Position
	PageKind                 // []sharestate.Range
	GivenUpKind              // sharestate.GivenUp
)

// Record replaces the earlier one with the same fields other than Value. A nil Value deletes.
type Record struct {
	Kind      Kind
	Member    string             // of MemberKind
	Partition assignor.Partition // of PositionKind, PageKind and GivenUpKind
	Page      int64              // of PageKind
	Value     any
}

// Group is for one goroutine.
type Group struct {
	host       Host
	epoch      int32
	members    map[string]*member
	partitions map[assignor.Partition]*progress
	topics     map[[16]byte]int // how many partitions of each topic have state
}

// New returns a group without records.
func New(h Host) *Group {
	if h.Rewinds == nil {
		h.Rewinds = func(assignor.Partition) rewind.History { return rewind.History{} }
	}
	return &Group{host: h, members: map[string]*member{}, partitions: map[assignor.Partition]*progress{}, topics: map[[16]byte]int{}}
}

// Apply applies a record. Compaction reorders first appearances, so records may come in any order of keys.
func (g *Group) Apply(r Record) {
	switch r.Kind {
	case GroupKind:
		g.epoch, _ = r.Value.(int32)
	case MemberKind:
		g.applyMember(r)
	case PositionKind, PageKind, GivenUpKind:
		p := g.partitions[r.Partition]
		if p == nil && r.Value != nil {
			p = &progress{pages: map[int64][]sharestate.Range{}}
			g.partitions[r.Partition] = p
			g.topics[r.Partition.Topic]++
		}
		switch value := r.Value.(type) {
		case Position:
			p.Position = value
		case []sharestate.Range:
			p.pages[r.Page] = value
		case sharestate.GivenUp:
			p.givenUp = value
		default:
			switch {
			case p == nil:
			case r.Kind == PositionKind:
				g.dropPartition(r.Partition)
			case r.Kind == GivenUpKind:
				p.givenUp = sharestate.GivenUp{}
			default:
				delete(p.pages, r.Page)
			}
		}
	}
}

func (g *Group) dropPartition(id assignor.Partition) {
	delete(g.partitions, id)
	g.topics[id.Topic]--
	if g.topics[id.Topic] == 0 {
		delete(g.topics, id.Topic)
	}
}

func (g *Group) write(r Record) {
	g.Apply(r)
	g.host.Append(r)
}

// Records returns the whole state, with the group's own record last.
func (g *Group) Records() (all []Record) {
	for _, m := range g.Members() {
		all = append(all, Record{Kind: MemberKind, Member: m.ID, Value: m.Member})
	}
	for _, id := range g.Partitions() {
		p := g.partitions[id]
		for _, page := range slices.Sorted(maps.Keys(p.pages)) {
			all = append(all, Record{Kind: PageKind, Partition: id, Page: page, Value: p.pages[page]})
		}
		if p.givenUp.Total > 0 {
			all = append(all, Record{Kind: GivenUpKind, Partition: id, Value: p.givenUp})
		}
		all = append(all, Record{Kind: PositionKind, Partition: id, Value: p.Position})
	}
	return append(all, Record{Kind: GroupKind, Value: g.epoch})
}

// Delete deletes every record.
func (g *Group) Delete() {
	for _, r := range g.Records() {
		r.Value = nil
		g.write(r)
	}
}

// Epoch rises with every change of members or assignments.
func (g *Group) Epoch() int32 { return g.epoch }

// BumpEpoch raises and records the epoch. The first call makes the group durable.
func (g *Group) BumpEpoch() { g.write(Record{Kind: GroupKind, Value: g.epoch + 1}) }
