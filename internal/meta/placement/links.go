package placement

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/meta"
)

const linkPrefix = "cluster/broken-links/"

// MinProbeInterval is the [ProbeInterval] of a small cluster.
const MinProbeInterval = 500 * time.Millisecond

// ProbeInterval is how often each node probes each other one. It grows beyond nine nodes, so that no node sends more than 16 probes
// a second. The reports about one fault arrive within this time.
func ProbeInterval(view *meta.State) time.Duration {
	const perPeer = time.Second / 16
	peers := -1
	for b := range view.Brokers() {
		if MayRun(view, b.ID, b.Epoch) {
			peers++
		}
	}
	return max(MinProbeInterval, time.Duration(peers)*perPeer)
}

// Link is the way from one node's process to another's. The first stores it while it gets no answer from the second.
type Link struct {
	From int32 `json:"from"`
	To   int32 `json:"to"`
	// The broker epochs keep a report from counting against a later process.
	FromEpoch uint64 `json:"from_epoch"`
	ToEpoch   uint64 `json:"to_epoch"`
}

// String describes a broken link.
func (l Link) String() string { return fmt.Sprintf("node %d cannot reach node %d", l.From, l.To) }

// Touches reports whether a node is at either end.
func (l Link) Touches(node int32) bool { return l.From == node || l.To == node }

// Report returns the commands that store whether the link is broken, or none if view says so already.
func (l Link) Report(view *meta.State, isBroken bool) []meta.Command {
	key := fmt.Sprintf("%s%d/%d", linkPrefix, l.From, l.To)
	stored, exists := view.Get(key)
	value, _ := json.Marshal(l) // plain data
	switch {
	case !isBroken && exists:
		return []meta.Command{meta.DeleteKv{Key: key}}
	case isBroken && !slices.Equal(stored.Value, value):
		return []meta.Command{meta.PutKv{Key: key, Value: value}}
	}
	return nil
}

// MayRun reports whether a broker epoch is a node's current one, and its process has not begun to stop.
func MayRun(view *meta.State, node int32, epoch uint64) bool {
	b, known := view.Broker(node)
	return known && b.Epoch == epoch && (b.State == meta.BrokerActive || b.State == meta.BrokerFenced)
}

// BrokenLinks returns the reported links between processes that [MayRun].
func BrokenLinks(view *meta.State) (links []Link) {
	for _, stored := range view.List(linkPrefix) {
		var l Link
		if json.Unmarshal(stored.Value, &l) == nil && MayRun(view, l.From, l.FromEpoch) && MayRun(view, l.To, l.ToEpoch) {
			links = append(links, l)
		}
	}
	return links
}

// Excluded returns live nodes without which all others reach each other, in order. They are to be fenced. If that would take more than
// half of the live nodes, it returns only those that are fenced already.
func Excluded(view *meta.State, live map[int32]meta.Live) (nodes []int32) {
	links := slices.DeleteFunc(BrokenLinks(view), func(l Link) bool {
		_, fromLives := live[l.From]
		_, toLives := live[l.To]
		return !fromLives || !toLives
	})
	// The links between two racks heal one by one. Fencing an active node might cover the last of them with fewer nodes, but they
	// are about to heal too. So an active node is chosen only while some link has no fenced end.
	onlyFenced := !slices.ContainsFunc(links, func(l Link) bool { return active(view, l.From) && active(view, l.To) })
	for len(links) > 0 {
		node := worstConnected(view, links, onlyFenced)
		nodes = append(nodes, node)
		links = slices.DeleteFunc(links, func(l Link) bool { return l.Touches(node) })
	}
	if limit := len(live) / 2; len(nodes) > limit {
		nodes = slices.DeleteFunc(nodes, func(node int32) bool { return active(view, node) })
		nodes = nodes[:min(len(nodes), limit)]
	}
	slices.Sort(nodes)
	return nodes
}

// worstConnected returns the next node to exclude. It prefers, in this order, one that
//   - is the only peer that another has lost, since excluding that other instead could not repair more links;
//   - has lost more peers;
//   - is fenced, so that the choice stays;
//   - is reported by more nodes, since it may be dead;
//   - takes fewer partitions offline.
func worstConnected(view *meta.State, links []Link, onlyFenced bool) int32 {
	lostPeers, reports, fenced := map[int32]int{}, map[int32]int{}, map[int32]int{}
	pairs := map[[2]int32]bool{}
	for _, l := range links {
		reports[l.To]++
		pairs[[2]int32{min(l.From, l.To), max(l.From, l.To)}] = true
	}
	for pair := range pairs {
		for _, node := range pair {
			lostPeers[node]++
			if !active(view, node) {
				fenced[node] = 1
			}
		}
	}
	onlyLoss := map[int32]int{}
	for pair := range pairs {
		for i, node := range pair {
			if lostPeers[pair[1-i]] == 1 {
				onlyLoss[node] = 1
			}
		}
	}
	candidates := lostPeers
	if onlyFenced {
		candidates = fenced
	}
	var sole map[int32]int // counted only for a tie, since that visits every partition
	return slices.MaxFunc(slices.Collect(maps.Keys(candidates)), func(x, y int32) int {
		if order := cmp.Or(onlyLoss[x]-onlyLoss[y], lostPeers[x]-lostPeers[y], fenced[x]-fenced[y], reports[x]-reports[y]); order != 0 {
			return order
		}
		if sole == nil {
			sole = soleReplicas(view)
		}
		return cmp.Or(sole[y]-sole[x], cmp.Compare(x, y))
	})
}

// soleReplicas counts for each node the partitions that have no other in-sync replica.
func soleReplicas(view *meta.State) map[int32]int {
	counts := map[int32]int{}
	for t := range view.WritableTopics() {
		for _, a := range t.Assignments() {
			if len(a.InSync) == 1 {
				counts[a.InSync[0]]++
			}
		}
	}
	return counts
}
