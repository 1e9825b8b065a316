package placement

import (
	"cmp"
	"errors"
	"math/rand/v2"
	"slices"

	"github.com/tidemark-io/tidemark/internal/meta"
)

// ErrNoBrokers says that no node can take a new partition.
var ErrNoBrokers = errors.New("no active node can hold the partition")

// candidate is a broker that may receive replicas.
type candidate struct {
	id                int32
	rack              string
	down              int // 1 unless it is active
	replicas, leaders int
	placed            int // leaders among the partitions being placed
}

// picker chooses the least loaded nodes, in different racks where possible.
type picker struct {
	view    *meta.State
	nodes   []*candidate
	byID    map[int32]*candidate
	counted bool
	ties    *rand.Rand // seeded by the metadata; spreads the followers of one leader over many nodes
}

func newPicker(view *meta.State, drained []int32) *picker {
	p := &picker{view: view, byID: map[int32]*candidate{}, ties: rand.New(rand.NewPCG(view.Index(), 0))}
	for b := range view.Brokers() {
		if slices.Contains(drained, b.ID) {
			continue
		}
		c := &candidate{id: b.ID, rack: b.Rack}
		if b.State != meta.BrokerActive {
			c.down = 1
		}
		p.nodes, p.byID[b.ID] = append(p.nodes, c), c
	}
	return p
}

// count is deferred because most plans pick nothing.
func (p *picker) count() {
	if p.counted {
		return
	}
	p.counted = true
	for t := range p.view.WritableTopics() {
		for _, a := range t.Assignments() {
			for i, node := range a.Replicas {
				if c := p.byID[node]; c != nil {
					c.replicas++
					if i == 0 {
						c.leaders++
					}
				}
			}
		}
	}
}

// follower picks a node to add to replicas, or returns -1.
func (p *picker) follower(replicas []int32, mayBeDown bool) int32 {
	if len(p.nodes) == 0 {
		return -1
	}
	p.count()
	var racks []string
	for _, node := range replicas {
		if c := p.byID[node]; c != nil {
			racks = append(racks, c.rack)
		}
	}
	var best *candidate
	bestShared, first := 0, p.ties.IntN(len(p.nodes))
	for i := range p.nodes {
		c, shared := p.nodes[(first+i)%len(p.nodes)], 0
		if slices.Contains(replicas, c.id) || (c.down > 0 && !mayBeDown) {
			continue
		}
		for _, rack := range racks {
			if rack == c.rack {
				shared++
			}
		}
		if best == nil || cmp.Or(c.down-best.down, shared-bestShared, c.replicas-best.replicas) < 0 {
			best, bestShared = c, shared
		}
	}
	if best == nil {
		return -1
	}
	best.replicas++
	return best.id
}

// repair returns the replicas that a partition should move to because some are on drained or removed nodes, or because
// it has fewer than it wants. It returns nil if there is nothing to do, or nowhere to go.
func (p *picker) repair(a meta.Assignment) (target []int32) {
	replicas := a.Replicas
	if len(a.Target) > 0 {
		replicas = a.Target
	}
	for i, node := range replicas {
		if p.byID[node] != nil {
			continue
		}
		if to := p.follower(replicas, false); to >= 0 {
			replicas = slices.Clone(replicas)
			replicas[i], target = to, replicas
		}
	}
	for len(replicas) < min(int(a.Wanted), len(p.nodes)) {
		to := p.follower(replicas, false)
		if to < 0 {
			break
		}
		replicas = append(slices.Clone(replicas), to)
		target = replicas
	}
	return target
}

// Place chooses replicas for count new partitions: wanted of them each, or as many as there are brokers.
func Place(view *meta.State, drained []int32, count int32, wanted int16) ([][]int32, error) {
	p := newPicker(view, drained)
	if len(p.nodes) == 0 {
		return nil, ErrNoBrokers
	}
	p.count()
	lists := make([][]int32, count)
	for i := range lists {
		leader := slices.MinFunc(p.nodes, func(a, b *candidate) int {
			return cmp.Or(a.down-b.down, a.placed-b.placed, a.leaders-b.leaders)
		})
		leader.placed++
		leader.replicas++
		lists[i] = []int32{leader.id}
		for len(lists[i]) < min(int(wanted), len(p.nodes)) {
			lists[i] = append(lists[i], p.follower(lists[i], true))
		}
	}
	return lists, nil
}

// Initial returns the assignment of a new, empty partition.
func Initial(view *meta.State, replicas []int32, wanted int16) (meta.Assignment, error) {
	inSync := slices.DeleteFunc(slices.Clone(replicas), func(node int32) bool { return !active(view, node) })
	if len(inSync) == 0 {
		return meta.Assignment{}, ErrNoBrokers
	}
	return WithInSync(view, meta.Assignment{Leader: inSync[0], Replicas: replicas, Wanted: wanted}, inSync, 1), nil
}
