package placement

import (
	"maps"
	"slices"

	"github.com/tidemark-io/tidemark/meta"
)

// Reassign begins to move a partition to the target replicas, replacing a move that is running. The old replicas stay until
// the new ones are in sync.
func Reassign(a meta.Assignment, target []int32) meta.Assignment {
	if len(target) != len(Original(a)) || a.Target != nil {
		a.Wanted = int16(len(target))
	}
	return retarget(a, target)
}

// Original returns the replicas from before the running reassignment. Reassigning to them cancels it.
func Original(a meta.Assignment) []int32 { return without(a.Replicas, a.Adding...) }

// Removing returns the replicas that the running reassignment will remove.
func Removing(a meta.Assignment) []int32 { return without(a.Replicas, a.Target...) }

func retarget(a meta.Assignment, target []int32) meta.Assignment {
	added := without(target, a.Replicas...)
	a.Target, a.Adding, a.Replicas = target, slices.Concat(a.Adding, added), slices.Concat(a.Replicas, added)
	return a
}

// finishReassignment drops the old replicas once the new ones are in sync, unless that leaves fewer good copies than before.
func finishReassignment(view *meta.State, a meta.Assignment) (meta.Assignment, bool) {
	if len(a.Target) == 0 {
		return a, false
	}
	good := 0
	for _, node := range a.Target {
		if Electable(view, a, node) {
			good++
		} else if slices.Contains(a.Adding, node) {
			return a, false
		}
	}
	if good == 0 || good < min(len(a.Target), len(without(a.InSync, a.Adding...))) {
		return a, false
	}
	a.InSync, a.Eligible = without(a.InSync, Removing(a)...), without(a.Eligible, Removing(a)...)
	a.Replicas, a.Target, a.Adding = a.Target, nil, nil
	if !slices.Contains(a.InSync, a.Leader) {
		a = WithLeader(a, Successor(view, a))
	}
	return a, true
}

// Rebalance returns new replica lists in which the given nodes, named with their racks, hold about equally many replicas
// and preferred leaders. It moves few replicas and never reduces the number of racks of a partition.
func Rebalance(racks map[int32]string, current [][]int32) [][]int32 {
	nodes := slices.Sorted(maps.Keys(racks))
	next, replicas, leaders := make([][]int32, len(current)), map[int32]int{}, map[int32]int{}
	for i, list := range current {
		next[i] = slices.Clone(list)
		for _, node := range list {
			replicas[node]++
		}
	}
	for moved := true; moved; {
		moved = false
		for _, list := range next {
			for i, from := range list {
				rack, known := racks[from]
				best := from
				for _, to := range nodes {
					if known && replicas[to] < min(replicas[from]-1, replicas[best]) && !slices.Contains(list, to) &&
						(racks[to] == rack || !slices.ContainsFunc(list, func(n int32) bool { return racks[n] == racks[to] })) {
						best = to
					}
				}
				replicas[from]--
				replicas[best]++
				list[i], moved = best, moved || best != from
			}
		}
	}
	for _, list := range next {
		leaders[list[0]]++
	}
	for moved := true; moved; {
		moved = false
		for _, list := range next {
			for i, node := range list {
				if _, known := racks[node]; known && leaders[node] < leaders[list[0]]-1 {
					leaders[list[0]]--
					leaders[node]++
					list[0], list[i], moved = node, list[0], true
				}
			}
		}
	}
	return next
}

// Extend returns replicas with nodes added until there are count of them, from other racks first.
func Extend(racks map[int32]string, replicas []int32, count int) []int32 {
	replicas = slices.Clone(replicas)
	free := without(slices.Sorted(maps.Keys(racks)), replicas...)
	for len(replicas) < count && len(free) > 0 {
		i := max(0, slices.IndexFunc(free, func(to int32) bool {
			return !slices.ContainsFunc(replicas, func(n int32) bool { return racks[n] == racks[to] })
		}))
		replicas = append(replicas, free[i])
		free = slices.Delete(free, i, i+1)
	}
	return replicas
}
