package console

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/tidemark-io/tidemark/internal/engine/group/lag"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// probeTimeout bounds the reads that tell markers from records.
const probeTimeout = 2 * time.Second

type group struct {
	Name        string   `json:"name"`
	Type        string   `json:"type"` // classic, consumer or share
	State       string   `json:"state"`
	Coordinator int32    `json:"coordinator"`
	Members     int      `json:"members"`
	Topics      []string `json:"topics"`
	Lag         int64    `json:"lag"` // -1 in place of a 0 that leaves out partitions
	members     []*member
	positions   map[topicPartition]*position
}

type topicPartition struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
}

type member struct {
	ID         string `json:"id"`
	Client     string `json:"client"`
	Host       string `json:"host"`
	Partitions int    `json:"partitions"`
	Lag        int64  `json:"lag"` // as that of a group, and always -1 in a share group, whose records belong to no member
}

// position is a group's progress in a partition; -1 is unknown.
type position struct {
	topicPartition
	Committed int64  `json:"committed"`
	End       int64  `json:"end"`
	Lag       int64  `json:"lag"`
	Member    string `json:"member"` // empty unless Readers is 1
	Readers   int    `json:"readers"`
	owners    []*member
	isEmpty   bool
}

func (g *group) position(topic string, partition int32) *position {
	key := topicPartition{topic, partition}
	if g.positions[key] == nil {
		g.positions[key] = &position{topicPartition: key, Committed: -1, Lag: -1}
	}
	return g.positions[key]
}

func (g *group) addMember(id, client, host string, assigned kadm.TopicsSet) {
	m := &member{ID: id, Client: client, Host: strings.TrimPrefix(host, "/")}
	g.members, g.Members = append(g.members, m), g.Members+1
	assigned.Each(func(topic string, partition int32) {
		p := g.position(topic, partition)
		p.owners = append(p.owners, m)
		p.Readers = len(p.owners)
		p.Member = ""
		if p.Readers == 1 {
			p.Member = id
		}
	})
}

// groups describes the wanted groups in a number of requests that does not depend on how many they are.
func (r *request) groups(wanted func(name string) bool) (map[string]*group, error) {
	listed, err := r.admin.ListGroups(r.ctx)
	if err != nil && len(listed) == 0 {
		return nil, err
	}
	r.tolerate("groups", err)
	groups, byType := map[string]*group{}, map[string][]string{}
	for name, l := range listed {
		if wanted(name) {
			kind := strings.ToLower(cmp.Or(l.GroupType, "classic"))
			groups[name] = &group{Name: name, Type: kind, State: l.State, Coordinator: l.Coordinator, Topics: []string{}, positions: map[topicPartition]*position{}}
			byType[kind] = append(byType[kind], name)
		}
	}
	for kind, names := range byType {
		r.tolerate("members", r.addMembers(groups, kind, names))
		r.addOffsets(groups, kind, names)
	}
	r.addLags(groups)
	return groups, nil
}

func (r *request) addMembers(groups map[string]*group, kind string, names []string) error {
	switch kind {
	case "consumer":
		described, err := r.admin.DescribeConsumerGroups(r.ctx, names...)
		for name, d := range described {
			for _, m := range d.Members {
				groups[name].addMember(m.MemberID, m.ClientID, m.ClientHost, m.Assignment)
			}
		}
		return err
	case "share":
		described, err := r.admin.DescribeShareGroups(r.ctx, names...)
		for name, d := range described {
			for _, m := range d.Members {
				groups[name].addMember(m.MemberID, m.ClientID, m.ClientHost, m.Assignment)
			}
		}
		return err
	}
	described, err := r.admin.DescribeGroups(r.ctx, names...)
	for name, d := range described {
		for i, m := range d.Members {
			alone := kadm.DescribedGroup{Members: d.Members[i : i+1]}
			groups[name].addMember(m.MemberID, m.ClientID, m.ClientHost, alone.AssignedPartitions())
		}
	}
	return err
}

func (r *request) addOffsets(groups map[string]*group, kind string, names []string) {
	if kind == "share" {
		described, err := r.admin.DescribeShareGroupOffsets(r.ctx, names...)
		r.tolerate("committed offsets", err)
		for name, d := range described {
			for topic, partitions := range d.Offsets {
				for partition, o := range partitions {
					p := groups[name].position(topic, partition)
					p.Committed, p.Lag = o.StartOffset, o.Lag
				}
			}
		}
		return
	}
	for name, fetched := range r.admin.FetchManyOffsets(r.ctx, names...) {
		r.tolerate("committed offsets", fetched.Err)
		fetched.Fetched.Each(func(o kadm.OffsetResponse) { groups[name].position(o.Topic, o.Partition).Committed = o.At })
	}
}

// addLags also removes the topics that the caller may not describe.
func (r *request) addLags(groups map[string]*group) {
	topics := map[string]bool{}
	for _, g := range groups {
		for key := range g.positions {
			if _, known := topics[key.Topic]; !known {
				topics[key.Topic] = r.mayDescribe(key.Topic)
			}
		}
		maps.DeleteFunc(g.positions, func(key topicPartition, _ *position) bool { return !topics[key.Topic] })
	}
	if len(topics) == 0 {
		return
	}
	r.measureLags(groups, slices.Collect(maps.Keys(topics)))
	for _, g := range groups {
		g.sumLags()
	}
}

// sumLags sets the lags of the group and its members, and its topics.
func (g *group) sumLags() {
	assigned := map[*member][]*position{}
	for _, p := range g.positions {
		g.Topics = append(g.Topics, p.Topic)
		for _, m := range p.owners {
			assigned[m] = append(assigned[m], p)
		}
	}
	slices.Sort(g.Topics)
	g.Topics = slices.Compact(g.Topics)
	g.Lag = totalLag(slices.Collect(maps.Values(g.positions)))
	for _, m := range g.members {
		m.Partitions = len(assigned[m])
		m.Lag = totalLag(assigned[m])
		if g.Type == "share" {
			m.Lag = -1
		}
	}
}

// totalLag is -1 if no records are known to wait, but some may.
func totalLag(positions []*position) (sum int64) {
	mayBeMore := false
	for _, p := range positions {
		sum += max(p.Lag, 0)
		mayBeMore = mayBeMore || (p.Lag < 0 && !p.isEmpty)
	}
	if sum == 0 && mayBeMore {
		return -1
	}
	return sum
}

// addUncommitted adds the other partitions of the topics in which the group has a commit, and returns those topics.
func (g *group) addUncommitted(details kadm.TopicDetails) map[string]bool {
	topics := map[string]bool{}
	for _, p := range g.positions {
		if p.Committed >= 0 {
			topics[p.Topic] = true
		}
	}
	for topic := range topics {
		for partition := range details[topic].Partitions {
			g.position(topic, partition)
		}
	}
	return topics
}

// measureLags sets the end of each position, and its lag unless it has one. The lag stays unknown in a topic without any commit.
func (r *request) measureLags(groups map[string]*group, topics []string) {
	details, err := r.admin.ListTopicsWithInternal(r.ctx, topics...)
	r.tolerate("partitions", err)
	starts, startErr := r.admin.ListStartOffsets(r.ctx, topics...)
	ends, endErr := r.admin.ListEndOffsets(r.ctx, topics...)
	r.tolerate("offsets", cmp.Or(endErr, startErr))
	measured := map[*position]*lag.Position{}
	for _, g := range groups {
		hasCommit := g.addUncommitted(details)
		for _, p := range g.positions {
			start := offsetOf(starts, p.Topic, p.Partition)
			p.End = offsetOf(ends, p.Topic, p.Partition)
			p.isEmpty = start >= 0 && start == p.End
			if p.Lag < 0 && hasCommit[p.Topic] && start >= 0 && p.End >= 0 {
				measured[p] = &lag.Position{Topic: p.Topic, Index: p.Partition, Committed: p.Committed, Start: start, End: p.End}
			}
		}
	}
	ctx, cancel := context.WithTimeout(r.ctx, probeTimeout)
	defer cancel()
	lag.Measure(ctx, slices.Collect(maps.Values(measured)), lag.ClientReader(r.kafka, details))
	for p, m := range measured {
		p.Lag = m.Lag
	}
}

func (r *request) allGroups() (map[string]*group, error) {
	groups, err := r.groups(func(name string) bool { return r.session.Allowed(auth.Describe, auth.Group(name)) })
	if err == nil && r.warnings == nil && r.node.Lags == nil && r.session.Unrestricted() {
		lags := make(map[string]int64, len(groups))
		for name, g := range groups {
			lags[name] = max(0, g.Lag)
		}
		r.console.history.SampleLags(time.Now(), lags)
	}
	return groups, err
}

func (r *request) listGroups() (any, error) {
	groups, err := r.allGroups()
	return object{"groups": sorted(slices.Collect(maps.Values(groups)), func(g *group) string { return g.Name })}, err
}

func (r *request) group() (*group, error) {
	groups, err := r.groups(func(name string) bool { return name == r.name })
	if err == nil && groups[r.name] == nil {
		err = r.unlistedGroup()
	}
	return groups[r.name], err
}

// unlistedGroup returns the error for a group that no node listed. A node that is dead or stopping is not even asked for its
// groups, and shows only in the partitions that have no leader, or an offline one.
func (r *request) unlistedGroup() error {
	const offsetsTopic = "__consumer_offsets"
	topics, err := r.admin.ListTopicsWithInternal(r.ctx, offsetsTopic)
	offline := slices.ContainsFunc(topics[offsetsTopic].Partitions.Sorted(), func(p kadm.PartitionDetail) bool {
		return p.Leader < 0 || slices.Contains(p.OfflineReplicas, p.Leader)
	})
	if err != nil || offline || len(r.warnings) > 0 {
		return refusal(http.StatusServiceUnavailable, "group %q cannot be looked up: a group coordinator is unavailable", r.name)
	}
	return refusal(http.StatusNotFound, "there is no group %q", r.name)
}

func (r *request) getGroup() (any, error) {
	g, err := r.group()
	if err != nil {
		return nil, err
	}
	positions := sorted(slices.Collect(maps.Values(g.positions)), func(p *position) int32 { return p.Partition })
	return object{
		"group": g, "members": sorted(g.members, func(m *member) string { return m.ID }),
		"partitions": sorted(positions, func(p *position) string { return p.Topic }),
		"lag":        r.console.history.Lag(r.name), "now": time.Now().UnixMilli(),
		"may": object{"reset": r.session.Allowed(auth.Read, auth.Group(r.name)), "delete": r.session.Allowed(auth.Delete, auth.Group(r.name))},
	}, nil
}

func (r *request) deleteGroup() (any, error) {
	if err := r.confirmed(); err != nil {
		return nil, err
	}
	r.audit("delete group", "")
	deleted, err := r.admin.DeleteGroup(r.ctx, r.name)
	switch err = cmp.Or(err, deleted.Err); {
	case errors.Is(err, kerr.NonEmptyGroup):
		return nil, refusal(http.StatusConflict, "group %q has members; stop its consumers first", r.name)
	case errors.Is(err, kerr.GroupIDNotFound):
		return nil, refusal(http.StatusNotFound, "there is no group %q", r.name)
	}
	return object{"name": r.name}, err
}
