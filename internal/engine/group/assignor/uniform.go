package assignor

import (
	"cmp"
	"slices"
)

// Uniform balances the number of partitions per member and moves few of them. No member ends with a partition that a
// member with at least two fewer could take; with equal subscriptions the counts differ by at most one.
func Uniform(members []Member, topics []Topic, racks Racks) [][]Partition {
	u := uniform{members: members, assigned: make([][]Partition, len(members)), topics: make(map[[16]byte]*placement, len(topics))}
	for _, t := range topics {
		u.topics[t.ID] = &placement{name: t.Name, taken: make([]bool, t.Partitions)}
	}
	u.keepPrevious()
	for _, t := range topics {
		u.placeRest(t.ID)
	}
	// Members give up their highest indexes first, which spreads every topic instead of handing over whole topics.
	for _, partitions := range u.assigned {
		slices.SortFunc(partitions, func(a, b Partition) int { return cmp.Or(cmp.Compare(a.Index, b.Index), Compare(a, b)) })
	}
	for moved := true; moved; {
		moved = u.balance()
	}
	for _, partitions := range u.assigned {
		slices.SortFunc(partitions, Compare)
	}
	preferRacks(members, u.assigned, racks, singly)
	return u.assigned
}

type uniform struct {
	members  []Member
	assigned [][]Partition
	topics   map[[16]byte]*placement
}

type placement struct {
	name  string
	taken []bool
}

func (u *uniform) load(member int) int { return len(u.assigned[member]) }

func (u *uniform) keepPrevious() {
	total := 0
	for i := range u.members {
		total += len(u.members[i].Previous)
	}
	kept := make([]Partition, 0, total) // one allocation for all
	for i := range u.members {
		m, first := &u.members[i], len(kept)
		for _, p := range m.Previous {
			if t := u.topics[p.Topic]; t != nil && p.Index >= 0 && int(p.Index) < len(t.taken) && !t.taken[p.Index] && m.subscribes(t.name) {
				t.taken[p.Index] = true
				kept = append(kept, p)
			}
		}
		u.assigned[i] = slices.Clip(kept[first:])
	}
}

// placeRest gives each partition of a topic that has no member to the least loaded subscriber.
func (u *uniform) placeRest(id [16]byte) {
	t := u.topics[id]
	if !slices.Contains(t.taken, false) {
		return
	}
	readers := subscribers(u.members, t.name)
	for index, taken := range t.taken {
		if !taken && len(readers) > 0 {
			m := slices.MinFunc(readers, func(a, b int) int { return u.load(a) - u.load(b) })
			u.assigned[m] = append(u.assigned[m], Partition{id, int32(index)})
		}
	}
}

// balance moves partitions from the most loaded members until each of them has found no taker, and reports whether it
// moved any. Every move lowers the sum of squared loads, so repeating it ends.
func (u *uniform) balance() (moved bool) {
	stuck := make([]bool, len(u.members))
	for {
		most, least := -1, 0
		for m := range u.members {
			if !stuck[m] && (most < 0 || u.load(m) > u.load(most)) {
				most = m
			}
			if u.load(m) < u.load(least) {
				least = m
			}
		}
		if most < 0 || u.load(most)-u.load(least) < 2 {
			return moved
		}
		stuck[most] = !u.shed(most)
		moved = moved || !stuck[most]
	}
}

// shed moves one partition to the least loaded member that can take one and has at least two fewer.
func (u *uniform) shed(from int) bool {
	to, which, below := -1, -1, u.load(from)-1
	for m := range u.members {
		if u.load(m) >= below {
			continue
		}
		for i, p := range slices.Backward(u.assigned[from]) {
			if u.members[m].subscribes(u.topics[p.Topic].name) {
				to, which, below = m, i, u.load(m)
				break
			}
		}
	}
	if to < 0 {
		return false
	}
	u.assigned[to] = append(u.assigned[to], u.assigned[from][which])
	u.assigned[from] = slices.Delete(u.assigned[from], which, which+1)
	return true
}
