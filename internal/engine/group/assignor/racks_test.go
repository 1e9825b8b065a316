package assignor

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// scattered puts each partition in one of three racks, equally many in each.
func scattered(random *rand.Rand, topics []Topic) Racks {
	racks := Racks{}
	for _, t := range topics {
		for _, i := range random.Perm(int(t.Partitions)) {
			racks[t.ID] = append(racks[t.ID], []string{fmt.Sprint(i % 3)})
		}
	}
	return racks
}

func inThreeRacks(count int, names []string) []Member {
	members := make([]Member, count)
	for i := range members {
		members[i] = Member{Topics: names, Rack: fmt.Sprint(i % 3)}
	}
	return members
}

func TestEveryPartitionStaysInItsRackIfTheBalanceAllowsIt(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 4))
	for round := range 200 {
		assign := []Func{Range, Uniform}[round%2]
		topics, names := topicsOf(3 * (1 + random.Int32N(10)))
		racks := scattered(random, topics)
		members := inThreeRacks(3*(1+random.IntN(4)), names)
		for i, partitions := range assign(members, topics, racks) {
			for _, p := range partitions {
				require.Equal(t, []string{members[i].Rack}, racks.of(p), "round %d", round)
			}
		}
	}
}

func TestRacksChangeNeitherTheBalanceNorASettledAssignment(t *testing.T) {
	random := rand.New(rand.NewPCG(5, 6))
	for round := range 400 {
		assign := []Func{Range, Uniform}[round%2]
		topics, names := topicsOf(1+random.Int32N(20), 1+random.Int32N(20))
		racks := scattered(random, topics)
		members := inThreeRacks(1+random.IntN(8), names)
		members[0].Rack = []string{"", "0", "1", "elsewhere"}[random.IntN(4)]
		plain := assign(members, topics, nil)
		assigned := assign(members, topics, racks)
		require.ElementsMatch(t, slices.Concat(plain...), slices.Concat(assigned...))
		for _, topic := range topics {
			var counts []int
			for _, partitions := range assigned {
				if round%2 == 0 { // range balances each topic
					partitions = slices.DeleteFunc(slices.Clone(partitions), func(p Partition) bool { return p.Topic != topic.ID })
				}
				counts = append(counts, len(partitions))
			}
			require.LessOrEqual(t, slices.Max(counts)-slices.Min(counts), 1)
		}
		for i := range members {
			members[i].Previous = assigned[i]
		}
		require.Equal(t, assigned, assign(members, topics, racks), "round %d", round)
	}
}

func TestRangeKeepsPartitionsOfOneIndexTogetherAcrossRacks(t *testing.T) {
	topics, names := topicsOf(12, 12, 12)
	racks := scattered(rand.New(rand.NewPCG(7, 8)), topics)
	for _, partitions := range Range(inThreeRacks(5, names), topics, racks) {
		for _, p := range partitions {
			for _, topic := range topics {
				require.Contains(t, partitions, Partition{topic.ID, p.Index})
			}
		}
	}
}
