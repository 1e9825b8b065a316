package placement

import "slices"

// Rebalance returns new replica lists. It first spreads each over the racks. Then it gives the usable nodes about equally many replicas
// and preferred leaders, as far as the racks allow. It moves few replicas.
func Rebalance(r Racks, current [][]int32) [][]int32 {
	next, load := make([][]int32, len(current)), map[int32]int{}
	for i, list := range current {
		next[i] = slices.Clone(list)
		for _, node := range list {
			load[node]++
		}
	}
	for _, find := range []func([]int32, map[int32]int) (int, int32){r.spreadingMove, r.evenerMove} {
		for moved := true; moved; {
			moved = false
			for _, list := range next {
				if i, to := find(list, load); i >= 0 {
					load[list[i]]--
					load[to]++
					list[i] = to
					moved = true
				}
			}
		}
	}
	r.evenOutLeaders(next)
	return next
}

// evenerMove finds a replica whose node holds at least two more than a free node, whose rack would be no more crowded than its own is.
// The index is -1 if there is none.
func (r Racks) evenerMove(replicas []int32, load map[int32]int) (index int, to int32) {
	index = -1
	best := 1
	for i, from := range replicas {
		if !slices.Contains(r.Usable, from) {
			continue
		}
		for _, node := range r.Usable {
			if load[from]-load[node] <= best || slices.Contains(replicas, node) {
				continue
			}
			if r.Of[node] == r.Of[from] || r.sharing(replicas, node) < r.sharing(replicas, from) {
				index, to = i, node
				best = load[from] - load[node]
			}
		}
	}
	return index, to
}

// evenOutLeaders reorders the lists, so that the usable nodes come first in about equally many.
func (r Racks) evenOutLeaders(lists [][]int32) {
	leaders := map[int32]int{}
	for _, list := range lists {
		leaders[list[0]]++
	}
	for moved := true; moved; {
		moved = false
		for _, list := range lists {
			for i, node := range list {
				if slices.Contains(r.Usable, node) && leaders[node] < leaders[list[0]]-1 {
					leaders[list[0]]--
					leaders[node]++
					list[0], list[i] = node, list[0]
					moved = true
				}
			}
		}
	}
}

// Extend returns replicas with usable nodes added until there are count of them, each from the rack that has the fewest.
func Extend(r Racks, replicas []int32, count int) []int32 {
	replicas = slices.Clone(replicas)
	for free := without(r.Usable, replicas...); len(replicas) < count && len(free) > 0; free = without(free, replicas...) {
		node := slices.MinFunc(free, func(a, b int32) int { return r.sharing(replicas, a) - r.sharing(replicas, b) })
		replicas = append(replicas, node)
	}
	return replicas
}
