package placement

import (
	"slices"

	"github.com/tidemark-io/tidemark/internal/meta"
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
