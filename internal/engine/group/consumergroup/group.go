package consumergroup

import (
	"cmp"
	"iter"
	"slices"

	"github.com/tidemark-io/tidemark/internal/base/timerheap"
	"github.com/tidemark-io/tidemark/internal/engine/group/assignor"
)

// Catalog is the topics of the cluster. Its methods do not block.
type Catalog interface {
	ByName(name string) (assignor.Topic, bool)
	NameOf(id [16]byte) (string, bool)
	Names() iter.Seq[string]
}

// RackCatalog is a [Catalog] that also knows where partitions are.
type RackCatalog interface {
	// Racks returns, by index, the sorted racks in which a topic's partitions can be read.
	Racks(topic [16]byte) [][]string
}

// Settings are the settings in force for a group.
type Settings struct {
	SessionMs, HeartbeatMs int32
	MaxSize                int // 0 is no limit
}

// DefaultSettings returns Kafka's defaults.
func DefaultSettings() Settings { return Settings{SessionMs: 45_000, HeartbeatMs: 5000} }

// Host is the shard that a group lives in.
type Host struct {
	Catalog   Catalog
	Timers    *timerheap.Heap
	Now, Wall func() int64 // ms: the monotonic time of Timers, and the time for records
	Settings  func() Settings
	Append    func(Record)
	Expired   func() // called after a timer has removed a member
}

// Group is one group. It is for its shard's goroutine.
type Group struct {
	host    Host
	epoch   GroupEpoch
	target  TargetEpoch
	members map[string]*member
	regexes map[string]*regex

	// Derived from the members.
	ordered    []*member // by instance id, then member id, so that a static member keeps its range
	static     map[string]*member
	owners     map[Partition]int // more than 1 only in the middle of a replay
	topicUsers map[string]int
	regexUsers map[string]int
	classic    int

	topics     []assignor.Topic // subscribed, as of the last refresh
	racks      assignor.Racks   // of topics; nil if no member has a rack
	refreshAt  int64
	rebalances int64
}

// Member is the durable state of a member.
type Member struct {
	ID string
	Subscription
	Current
	Target Target
}

type member struct {
	Member
	session  timerheap.Timer
	deadline timerheap.Timer // to revoke partitions; for a classic member, to join or to sync
}

// New returns an empty group that nothing is recorded of.
func New(h Host) *Group {
	return &Group{
		host: h, members: map[string]*member{}, regexes: map[string]*regex{}, static: map[string]*member{},
		owners: map[Partition]int{}, topicUsers: map[string]int{}, regexUsers: map[string]int{},
	}
}

// Loaded starts the timers of a group that was replayed.
func (g *Group) Loaded() {
	for _, m := range g.ordered {
		g.touch(m)
		if m.Phase == Unrevoked {
			g.startDeadline(m)
		}
	}
}

// Close stops the timers of a group that is discarded.
func (g *Group) Close() {
	for _, m := range g.ordered {
		g.stopTimers(m)
	}
}

func (g *Group) newMember(id string) *member {
	m := &member{ID: id}
	m.session.Fire = func(int64) {
		g.remove(m)
		g.host.Expired()
	}
	m.deadline.Fire = m.session.Fire
	g.members[id] = m
	g.index(m)
	return m
}

func (g *Group) position(m *member) int {
	i, _ := slices.BinarySearchFunc(g.ordered, m, func(a, b *member) int {
		return cmp.Or(cmp.Compare(a.InstanceID, b.InstanceID), cmp.Compare(a.ID, b.ID))
	})
	return i
}

func (g *Group) index(m *member) {
	g.ordered = slices.Insert(g.ordered, g.position(m), m)
	if m.InstanceID != "" {
		g.static[m.InstanceID] = m
	}
	g.count(m, +1)
}

func (g *Group) unindex(m *member) {
	i := g.position(m)
	g.ordered = slices.Delete(g.ordered, i, i+1)
	if g.static[m.InstanceID] == m {
		delete(g.static, m.InstanceID)
	}
	g.count(m, -1)
}

func (g *Group) count(m *member, delta int) {
	add := func(users map[string]int, name string) {
		users[name] += delta
		if users[name] == 0 {
			delete(users, name)
		}
	}
	for _, topic := range m.Topics {
		add(g.topicUsers, topic)
	}
	add(g.regexUsers, m.Regex)
	if m.Classic != nil {
		g.classic += delta
	}
}

func (g *Group) touch(m *member) {
	session := g.host.Settings().SessionMs
	if m.Classic != nil {
		session = m.Classic.SessionMs
	}
	g.host.Timers.Set(&m.session, g.host.Now()+int64(session))
}

func (g *Group) startDeadline(m *member) {
	g.host.Timers.Set(&m.deadline, g.host.Now()+int64(m.RebalanceMs))
}

func (g *Group) stopTimers(m *member) {
	g.host.Timers.Stop(&m.session)
	g.host.Timers.Stop(&m.deadline)
}

// find returns the member that a request names.
func (g *Group) find(id, instance string) (*member, error) {
	m := g.members[id]
	if instance != "" {
		m = g.static[instance]
	}
	switch {
	case m == nil:
		return nil, ErrUnknownMember
	case m.ID != id:
		return nil, ErrFencedInstance
	}
	return m, nil
}

// admit returns the member that joins under an id: itself, the successor of a static member, or a new one.
func (g *Group) admit(id, instance string) (m *member, isNew bool, err error) {
	m, predecessor := g.members[id], g.static[instance]
	switch limit := g.host.Settings().MaxSize; {
	case m != nil && m.InstanceID != instance:
		return nil, false, ErrFencedInstance
	case m != nil:
		return m, false, nil
	case predecessor != nil:
		successor := predecessor.Member
		successor.ID, successor.Epoch, successor.PreviousEpoch = id, 0, 0
		g.write(tombstones(predecessor.records())...)
		g.write(successor.records()...)
		return g.members[id], false, nil
	case limit > 0 && len(g.members) >= limit:
		return nil, false, ErrGroupFull
	}
	return g.newMember(id), true, nil
}

// remove frees a member's partitions. The next heartbeat reassigns them, once for any number of departures.
func (g *Group) remove(m *member) {
	g.write(tombstones(m.records())...)
	g.refresh(true)
	if len(g.members) == 0 {
		g.assign() // records since when it is empty
	}
}

// Remove removes a member, as LeaveGroup does. An administrator names a static member by its instance id alone.
func (g *Group) Remove(id, instance string) error {
	if m := g.static[instance]; m != nil && id == "" {
		id = m.ID
	}
	m, err := g.find(id, instance)
	if err == nil {
		g.remove(m)
	}
	return err
}

// CheckCommit decides whether a member may commit offsets. An older epoch is good for the partitions that the member has
// owned since then (KIP-1251), because a commit can race with a heartbeat.
func (g *Group) CheckCommit(id, instance string, epoch int32, partitions iter.Seq[Partition]) error {
	m, err := g.find(id, instance)
	if err != nil || (epoch == m.Epoch && epoch >= 0) {
		return err
	}
	stale := epoch > m.Epoch || epoch < 0
	for p := range partitions {
		since, owned := m.Assigned[p]
		if !owned {
			since, owned = m.Revoking[p]
		}
		stale = stale || !owned || since > epoch
	}
	switch {
	case !stale:
		return nil
	case m.Classic != nil:
		return ErrIllegalGeneration
	}
	return ErrStaleEpoch
}

// CheckFetch decides whether a member may fetch offsets.
func (g *Group) CheckFetch(id string, epoch int32) error {
	m, err := g.find(id, "")
	if err == nil && m.Classic == nil && epoch != m.Epoch {
		return ErrStaleEpoch
	}
	return err
}
