package assignor

import (
	"slices"
	"strings"
)

// Racks holds, by topic id and then by index, the racks in which each partition can be read. Topics may be missing.
type Racks map[[16]byte][][]string

func (r Racks) of(p Partition) []string {
	partitions := r[p.Topic]
	if int(p.Index) >= len(partitions) {
		return nil
	}
	return partitions[p.Index]
}

// unit is partitions that go to one member together.
type unit struct {
	partitions []Partition
	// kind is equal for units that can replace each other without unbalancing an assignment.
	kind   string
	member int
	racks  []string // in which most of its partitions can be read
}

// preferRacks gives units to members in their racks, as far as that keeps the balance. Only members with equal subscriptions
// exchange units. A second call changes nothing.
func preferRacks(members []Member, assigned [][]Partition, racks Racks, split func([]Partition) []*unit) {
	if len(racks) == 0 {
		return
	}
	peers := map[string][]int{}
	for i, m := range members {
		subscription := strings.Join(m.Topics, " ")
		peers[subscription] = append(peers[subscription], i)
	}
	for _, group := range peers {
		byKind := map[string][]*unit{}
		for _, m := range group {
			for _, u := range split(assigned[m]) {
				u.member = m
				u.racks = commonestRacks(u.partitions, racks)
				byKind[u.kind] = append(byKind[u.kind], u)
			}
			assigned[m] = nil
		}
		for _, units := range byKind {
			exchange(members, units)
			handOver(members, group, units)
			for _, u := range units {
				assigned[u.member] = append(assigned[u.member], u.partitions...)
			}
		}
		for _, m := range group {
			slices.SortFunc(assigned[m], Compare)
		}
	}
}

func commonestRacks(partitions []Partition, racks Racks) []string {
	if len(partitions) == 1 {
		return racks.of(partitions[0])
	}
	counts := map[string]int{}
	most := 0
	for _, p := range partitions {
		for _, rack := range racks.of(p) {
			counts[rack]++
			most = max(most, counts[rack])
		}
	}
	var commonest []string
	for rack, count := range counts {
		if count == most {
			commonest = append(commonest, rack)
		}
	}
	slices.Sort(commonest)
	return commonest
}

func (u *unit) isLocal(members []Member) bool {
	return slices.Contains(u.racks, members[u.member].Rack)
}

// exchange redistributes the units that are outside their racks. Every member keeps its number of units.
func exchange(members []Member, units []*unit) {
	var remote []*unit
	free := map[string][]int{} // by rack, a member for each unit that it gives up
	for _, u := range units {
		if !u.isLocal(members) {
			remote = append(remote, u)
			rack := members[u.member].Rack
			free[rack] = append(free[rack], u.member)
		}
	}
	needs := map[int]int{} // by member, how many units it has yet to get back
	for _, u := range remote {
		needs[u.member]++
	}
	var rest []*unit
	for _, u := range remote {
		i := slices.IndexFunc(u.racks, func(rack string) bool { return len(free[rack]) > 0 })
		if i < 0 {
			rest = append(rest, u)
			continue
		}
		rack := u.racks[i]
		u.member = free[rack][0]
		free[rack] = free[rack][1:]
		needs[u.member]--
	}
	var displaced []*unit
	for _, u := range rest {
		if needs[u.member] == 0 {
			displaced = append(displaced, u)
			continue
		}
		needs[u.member]--
	}
	member := 0
	for _, u := range displaced {
		for needs[member] == 0 {
			member++
		}
		u.member = member
		needs[member]--
	}
}

// handOver moves units that are outside their racks to members in them that have fewer.
func handOver(members []Member, group []int, units []*unit) {
	counts := make([]int, len(members))
	for _, u := range units {
		counts[u.member]++
	}
	byRack := map[string][]int{}
	for _, m := range group {
		byRack[members[m].Rack] = append(byRack[members[m].Rack], m)
	}
	for moved := true; moved; {
		moved = false
		for _, u := range units {
			for _, rack := range u.racks {
				if u.isLocal(members) {
					break
				}
				i := slices.IndexFunc(byRack[rack], func(m int) bool { return counts[m] < counts[u.member] })
				if i >= 0 {
					counts[u.member]--
					u.member = byRack[rack][i]
					counts[u.member]++
					moved = true
				}
			}
		}
	}
}

// singly makes a unit of each partition.
func singly(partitions []Partition) []*unit {
	units := make([]*unit, len(partitions))
	for i := range partitions {
		units[i] = &unit{partitions: partitions[i : i+1]}
	}
	return units
}

// coPartitioned returns a function that makes one unit of the partitions with the same index in topics of the same size.
func coPartitioned(topics []Topic) func([]Partition) []*unit {
	sizes := make(map[[16]byte]int32, len(topics))
	for _, t := range topics {
		sizes[t.ID] = t.Partitions
	}
	type position struct{ size, index int32 }
	return func(partitions []Partition) []*unit {
		var units []*unit
		byPosition := map[position]*unit{}
		for _, p := range partitions {
			at := position{sizes[p.Topic], p.Index}
			u := byPosition[at]
			if u == nil {
				u = &unit{}
				byPosition[at] = u
				units = append(units, u)
			}
			u.partitions = append(u.partitions, p)
			u.kind += string(p.Topic[:])
		}
		return units
	}
}
