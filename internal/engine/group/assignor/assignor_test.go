package assignor

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func topicsOf(partitions ...int32) (topics []Topic, names []string) {
	for i, n := range partitions {
		names = append(names, fmt.Sprint(i))
		topics = append(topics, Topic{names[i], [16]byte{byte(i)}, n})
	}
	return topics, names
}

// reassign runs an assignor and returns how many partitions were taken from a member.
func reassign(assign Func, members []Member, topics []Topic) (moved int) {
	for i, partitions := range assign(members, topics, nil) {
		for _, p := range members[i].Previous {
			if !slices.Contains(partitions, p) {
				moved++
			}
		}
		members[i].Previous = partitions
	}
	return moved
}

func TestEveryPartitionGoesToOneSubscriberAndUniformIsBalanced(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	members := make([]Member, 6)
	for round := range 1000 {
		topics, names := topicsOf(1+random.Int32N(12), 1+random.Int32N(3), 7, 20)
		members[random.IntN(len(members))].Topics = slices.DeleteFunc(names, func(string) bool { return random.IntN(2) == 0 })
		assign := []Func{Range, Uniform, Uniform}[round%3]
		reassign(assign, members, topics)
		owners, want := map[Partition]int{}, map[Partition]int{}
		for _, m := range members {
			for _, p := range m.Previous {
				owners[p]++
				name := topics[p.Topic[0]].Name
				require.Contains(t, m.Topics, name)
				require.False(t, round%3 > 0 && slices.ContainsFunc(members, func(other Member) bool {
					return other.subscribes(name) && len(other.Previous) < len(m.Previous)-1
				}), "unbalanced")
			}
		}
		for _, topic := range topics {
			for index := range topic.Partitions {
				if subscribers(members, topic.Name) != nil {
					want[Partition{topic.ID, index}] = 1
				}
			}
		}
		require.Equal(t, want, owners)
		require.Zero(t, reassign(assign, members, topics))
	}
}

func TestUniformMovesOnlyTheNewcomersShare(t *testing.T) {
	topics, names := topicsOf(50, 50)
	members := []Member{{Topics: names}}
	reassign(Uniform, members, topics)
	for n := 2; n < 30; n++ {
		members = append(members, Member{Topics: names})
		require.Equal(t, 100/n, reassign(Uniform, members, topics))
	}
	require.Zero(t, reassign(Uniform, members[3:], topics), "nobody loses a partition when others leave")
}

func TestRangeCoPartitions(t *testing.T) {
	topics, names := topicsOf(3, 3)
	a, b := topics[0].ID, topics[1].ID
	require.Equal(t, [][]Partition{{{a, 0}, {a, 1}, {b, 0}, {b, 1}}, {{a, 2}, {b, 2}}}, Range([]Member{{Topics: names}, {Topics: names}}, topics, nil))
}

func BenchmarkUniformWhenMember501Joins(b *testing.B) {
	topics, names := topicsOf(1000, 1000)
	members := slices.Repeat([]Member{{Topics: names}}, 501)
	reassign(Uniform, members[:500], topics)
	for b.Loop() {
		Uniform(members, topics, nil)
	}
}
