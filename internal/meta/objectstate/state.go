// Package objectstate holds what the metadata knows of an object topic besides its settings. It is stored among the settings, under
// names that no client can set, so it is created, changed, saved and deleted together with the topic:
//
//	tidemark.state.replicas     3
//	tidemark.state.inherited    cleanup.policy,tidemark.storage
//	tidemark.state.assigned.N   0:1,2,3 7:2,3,1      (for the partitions from 64 N to 64 N + 63)
package objectstate

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/tidemark-io/tidemark/internal/meta"
)

const (
	prefix         = "tidemark.state."
	replicasName   = prefix + "replicas"
	inheritedName  = prefix + "inherited"
	assignedPrefix = prefix + "assigned."

	// partitionsPerEntry keeps the largest topic within [meta.MaxConfigs], and an entry within [meta.MaxConfigValueBytes].
	partitionsPerEntry = 64
)

// State is the state of one topic. The zero value stands for a disk topic, and for an object topic from before release 0.5.0.
type State struct {
	// Replicas is the replication factor that was asked for: how many nodes a partition lists. 0 is unknown.
	Replicas int16
	// Assigned holds, by partition, the nodes that an administrator chose. The first that can serve the partition leads it.
	Assigned map[int32][]int32
	// Inherited names the settings that the server stored from its defaults, and that no client has set.
	Inherited []string
}

// Of returns the state of a topic. The caller owns it.
func Of(t *meta.Topic) State {
	var s State
	if text, ok := t.Config(replicasName); ok {
		count, _ := strconv.ParseInt(text, 10, 16) // only [State.Join] writes these entries
		s.Replicas = int16(count)
	}
	if text, ok := t.Config(inheritedName); ok {
		s.Inherited = strings.Split(text, ",")
	}
	for first := int32(0); first < min(t.Partitions(), meta.MaxBuckets); first += partitionsPerEntry {
		text, _ := t.Config(assignedName(first))
		for field := range strings.FieldsSeq(text) {
			if partition, nodes := parseAssigned(field); partition < t.Partitions() { // others are left from a failed addition
				s.Assign(partition, nodes)
			}
		}
	}
	return s
}

func assignedName(partition int32) string {
	return assignedPrefix + strconv.Itoa(int(partition/partitionsPerEntry))
}

func parseAssigned(field string) (partition int32, nodes []int32) {
	index, list, _ := strings.Cut(field, ":")
	for text := range strings.SplitSeq(list, ",") {
		node, _ := strconv.ParseInt(text, 10, 32)
		nodes = append(nodes, int32(node))
	}
	number, _ := strconv.ParseInt(index, 10, 32)
	return int32(number), nodes
}

// Assign records the nodes of a partition. No nodes leave the choice to the controller.
func (s *State) Assign(partition int32, nodes []int32) {
	if len(nodes) == 0 {
		delete(s.Assigned, partition)
		return
	}
	if s.Assigned == nil {
		s.Assigned = map[int32][]int32{}
	}
	s.Assigned[partition] = nodes
}

// Settings returns the topic settings among what is stored with a topic. The caller owns the map.
func Settings(t *meta.Topic) map[string]string {
	settings := t.Configs()
	maps.DeleteFunc(settings, func(name, _ string) bool { return strings.HasPrefix(name, prefix) })
	return settings
}

// Join returns what to store for a topic with this state and these settings.
func (s State) Join(settings map[string]string) map[string]string {
	stored := map[string]string{}
	maps.Copy(stored, settings)
	if s.Replicas > 0 {
		stored[replicasName] = strconv.Itoa(int(s.Replicas))
	}
	if len(s.Inherited) > 0 {
		stored[inheritedName] = strings.Join(slices.Sorted(slices.Values(s.Inherited)), ",")
	}
	for _, partition := range slices.Sorted(maps.Keys(s.Assigned)) {
		var nodes []string
		for _, node := range s.Assigned[partition] {
			nodes = append(nodes, strconv.Itoa(int(node)))
		}
		name := assignedName(partition)
		stored[name] = strings.TrimSpace(fmt.Sprintf("%s %d:%s", stored[name], partition, strings.Join(nodes, ",")))
	}
	return stored
}

// Save returns the command that gives a topic this state, unless its settings or its state have changed since t was read.
func (s State) Save(t *meta.Topic) meta.SetTopicConfigs {
	return meta.SetTopicConfigs{ID: t.ID, ExpectedVersion: t.ConfigVersion, Configs: s.Join(Settings(t))}
}
