package consumergroup

import (
	"maps"
	"slices"

	"github.com/tidemark-io/tidemark/internal/engine/group/assignor"
)

// Partition identifies a partition by its topic's id.
type Partition = assignor.Partition

// Kind is the key type of a record in __consumer_offsets. The numbers are Kafka's.
type Kind int16

// The kinds of records.
const (
	GroupKind       Kind = 3  // *GroupEpoch
	LegacyTopicKind Kind = 4  // LegacyTopics
	MemberKind      Kind = 5  // *Subscription, by member id
	TargetEpochKind Kind = 6  // *TargetEpoch
	TargetKind      Kind = 7  // Target, by member id
	CurrentKind     Kind = 8  // *Current, by member id
	RegexKind       Kind = 16 // *Resolved, by expression
)

// Record is one durable fact about a group. Values are shared and never changed.
type Record struct {
	Kind  Kind
	Key   string // member id or expression, if the kind has one
	Value any    // of the kind's type; nil for a tombstone
}

// GroupEpoch is the epoch of a group, and a hash of the topics that it was subscribed to then.
type GroupEpoch struct {
	Epoch      int32
	TopicsHash int64
}

// LegacyTopics is what Kafka 4.0 stored in place of the hash. It is only ever deleted.
type LegacyTopics struct{}

// TargetEpoch is the group epoch that the target assignment was computed for, and when, in ms since 1970.
type TargetEpoch struct {
	Epoch int32
	AtMs  int64
}

// Target is the sorted partitions that a member is to own.
type Target []Partition

// Subscription is what a member has said about itself. Empty strings are unset.
type Subscription struct {
	InstanceID, Rack     string
	ClientID, ClientHost string
	Topics               []string // sorted
	Regex                string
	RebalanceMs          int32
	Assignor             string
	Classic              *Classic // nil unless the member speaks the classic protocol
}

// Classic is what is needed to return a member to a classic group.
type Classic struct {
	SessionMs int32
	Protocols []Protocol // at least one
}

// Protocol is an assignor of a classic member, with its encoded subscription.
type Protocol struct {
	Name     string
	Metadata []byte
}

// Phase is how far a member has converged on its target. The numbers are Kafka's.
type Phase int8

// The phases of a member.
const (
	Settled    Phase = 0 // it has its target, as of its epoch
	Unrevoked  Phase = 1 // it has yet to confirm that it gave up partitions
	Unreleased Phase = 2 // it waits for other members to give up partitions
)

// Current is what a member owns.
type Current struct {
	Epoch, PreviousEpoch int32
	Phase                Phase
	Assigned, Revoking   Owned
}

// Owned maps partitions to the member epoch in which they were assigned.
type Owned map[Partition]int32

// Sorted returns the partitions.
func (o Owned) Sorted() []Partition { return slices.SortedFunc(maps.Keys(o), assignor.Compare) }

func (o Owned) has(p Partition) bool {
	_, ok := o[p]
	return ok
}

// Resolved is the sorted topics that matched a regular expression at a time, in ms since 1970.
type Resolved struct {
	Topics []string
	AtMs   int64
}

// Apply applies a record. Compaction may have removed the records before it, so none depends on another.
func (g *Group) Apply(r Record) {
	switch r.Kind {
	case GroupKind:
		g.epoch = valueOf[GroupEpoch](r)
	case TargetEpochKind:
		g.target = valueOf[TargetEpoch](r)
	case RegexKind:
		delete(g.regexes, r.Key)
		if r.Value != nil {
			g.regexes[r.Key] = &regex{Resolved: valueOf[Resolved](r)}
		}
	case MemberKind, TargetKind, CurrentKind:
		g.applyToMember(r)
	}
}

func valueOf[T any](r Record) (v T) {
	if p, ok := r.Value.(*T); ok {
		return *p
	}
	return v
}

func (g *Group) applyToMember(r Record) {
	m := g.members[r.Key]
	if m == nil {
		if r.Value == nil {
			return
		}
		m = g.newMember(r.Key)
	}
	switch r.Kind {
	case TargetKind:
		m.Target, _ = r.Value.(Target)
	case CurrentKind:
		g.setCurrent(m, valueOf[Current](r))
	case MemberKind:
		g.unindex(m)
		if r.Value != nil {
			m.Subscription = valueOf[Subscription](r)
			g.index(m)
			return
		}
		g.setCurrent(m, Current{})
		g.stopTimers(m)
		delete(g.members, m.ID)
	}
}

func (g *Group) setCurrent(m *member, next Current) {
	count := func(delta int, sets ...Owned) {
		for _, set := range sets {
			for p := range set {
				g.owners[p] += delta
				if g.owners[p] == 0 {
					delete(g.owners, p)
				}
			}
		}
	}
	count(+1, next.Assigned, next.Revoking)
	count(-1, m.Assigned, m.Revoking)
	m.Current = next
}

func (g *Group) write(records ...Record) {
	for _, r := range records {
		g.host.Append(r)
		g.Apply(r)
	}
}

func (m Member) records() []Record {
	return []Record{{MemberKind, m.ID, &m.Subscription}, {TargetKind, m.ID, m.Target}, {CurrentKind, m.ID, &m.Current}}
}

// tombstones reverses records, which is the order that Kafka requires when it replays them.
func tombstones(records []Record) []Record {
	slices.Reverse(records)
	for i := range records {
		records[i].Value = nil
	}
	return records
}

// Records returns the whole state of the group.
func (g *Group) Records() []Record {
	records := []Record{{Kind: GroupKind, Value: new(g.epoch)}, {Kind: LegacyTopicKind}, {Kind: TargetEpochKind, Value: new(g.target)}}
	for _, expression := range slices.Sorted(maps.Keys(g.regexes)) {
		records = append(records, Record{RegexKind, expression, new(g.regexes[expression].Resolved)})
	}
	for _, m := range g.ordered {
		records = append(records, m.records()...)
	}
	return records
}

// Tombstones returns the records that delete the group.
func (g *Group) Tombstones() []Record { return tombstones(g.Records()) }
