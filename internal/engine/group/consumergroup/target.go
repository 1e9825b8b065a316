package consumergroup

import (
	"encoding/binary"
	"hash/fnv"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/base/fullmatch"
	"github.com/tidemark-io/tidemark/internal/engine/group/assignor"
)

// refreshMs is how often, at most, heartbeats look for topics that were created, grown or deleted.
const refreshMs = 1000

type regex struct {
	Resolved
	pattern   *fullmatch.Pattern
	resolver  string // the member whose permissions apply; always the same, so that differing ones cause no churn
	refreshAt int64
}

// resolve matches a member's regular expression against the topics, and reports whether the result changed.
func (g *Group) resolve(m *member, mayDescribe func(topic string) bool) (changed bool) {
	if m.Regex == "" {
		return false
	}
	var r regex
	known := g.regexes[m.Regex]
	if known != nil {
		r = *known
	}
	if other := g.members[r.resolver]; g.host.Now() < r.refreshAt || (other != nil && other != m && other.Regex == m.Regex) {
		return false
	}
	if r.pattern == nil {
		var err error
		if r.pattern, err = fullmatch.Compile(m.Regex); err != nil {
			return false // accepted by the Kafka broker that wrote it; its resolution stays
		}
	}
	var topics []string
	for name := range g.host.Catalog.Names() {
		if r.pattern.Match(name) && (mayDescribe == nil || mayDescribe(name)) {
			topics = append(topics, name)
		}
	}
	slices.Sort(topics)
	changed = known == nil || !slices.Equal(topics, r.Topics)
	if changed {
		r.Resolved = Resolved{topics, g.host.Wall()}
		g.write(Record{RegexKind, m.Regex, new(r.Resolved)})
	}
	r.resolver, r.refreshAt = m.ID, g.host.Now()+refreshMs
	*g.regexes[m.Regex] = r
	return changed
}

// Subscribed reports whether a member subscribes to a topic, by name or by regular expression.
func (g *Group) Subscribed(topic string) bool {
	for _, r := range g.regexes {
		if _, found := slices.BinarySearch(r.Topics, topic); found {
			return true
		}
	}
	return g.topicUsers[topic] > 0
}

// refresh bumps the group epoch if subscriptions changed, as the caller says, or the subscribed topics did.
func (g *Group) refresh(changed bool) {
	if !changed && g.host.Now() < g.refreshAt {
		return
	}
	g.refreshAt = g.host.Now() + refreshMs
	names := slices.Collect(maps.Keys(g.topicUsers))
	for expression, r := range g.regexes {
		if g.regexUsers[expression] == 0 {
			g.write(Record{Kind: RegexKind, Key: expression})
		} else {
			names = append(names, r.Topics...)
		}
	}
	g.topics = g.topics[:0]
	hash := fnv.New64a()
	for _, name := range sortedSet(names) {
		if t, ok := g.host.Catalog.ByName(name); ok {
			g.topics = append(g.topics, t)
			_, _ = hash.Write(binary.BigEndian.AppendUint32(t.ID[:], uint32(t.Partitions)))
		}
	}
	g.refreshRacks(hash)
	if sum := int64(hash.Sum64()); changed || sum != g.epoch.TopicsHash {
		// As in Kafka, epoch 1 is the epoch of a new group without members.
		g.write(Record{Kind: GroupKind, Value: &GroupEpoch{max(g.epoch.Epoch, 1) + 1, sum}})
	}
}

// refreshRacks reads the racks of the subscribed partitions and adds them to hash, so that a partition that moves to another rack
// is assigned again. Groups whose members name no rack are not affected.
func (g *Group) refreshRacks(hash io.Writer) {
	g.racks = nil
	catalog, known := g.host.Catalog.(RackCatalog)
	if !known || !slices.ContainsFunc(g.ordered, func(m *member) bool { return m.Rack != "" }) {
		return
	}
	g.racks = assignor.Racks{}
	for _, t := range g.topics {
		g.racks[t.ID] = catalog.Racks(t.ID)
		for _, racks := range g.racks[t.ID] {
			_, _ = io.WriteString(hash, strings.Join(racks, ",")+";")
		}
	}
}

func sortedSet(names []string) []string {
	slices.Sort(names)
	return slices.Compact(names)
}

// assign computes the target assignment of the group epoch, unless it exists. It follows a refresh.
func (g *Group) assign() {
	if g.target.Epoch == g.epoch.Epoch {
		return
	}
	members := make([]assignor.Member, len(g.ordered))
	for i, m := range g.ordered {
		members[i] = assignor.Member{Topics: g.topicsOf(m), Previous: m.Target, Rack: m.Rack}
	}
	for i, target := range assignor.Lookup(g.preferredAssignor())(members, g.topics, g.racks) {
		if m := g.ordered[i]; !slices.Equal(target, m.Target) {
			g.write(Record{TargetKind, m.ID, append(Target(nil), target...)})
		}
	}
	g.write(Record{Kind: TargetEpochKind, Value: &TargetEpoch{g.epoch.Epoch, g.host.Wall()}})
	g.rebalances++
}

func (g *Group) topicsOf(m *member) []string {
	switch r := g.regexes[m.Regex]; {
	case r == nil:
		return m.Topics
	case len(m.Topics) == 0:
		return r.Topics
	default:
		return sortedSet(slices.Concat(m.Topics, r.Topics))
	}
}

// preferredAssignor is the one that most members name.
func (g *Group) preferredAssignor() string {
	votes := map[string]int{}
	for _, m := range g.ordered {
		if m.Assignor != "" {
			votes[m.Assignor]++
		}
	}
	best := assignor.Default
	for _, name := range slices.Sorted(maps.Keys(votes)) {
		if votes[name] > votes[best] && assignor.Lookup(name) != nil {
			best = name
		}
	}
	return best
}
