package supervisor

import (
	"fmt"
	"hash/fnv"
	"iter"
	"math"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
)

// NoOwner is the owner of a job that no node can run.
const NoOwner int32 = -1

// Rank scores a broker as the owner of a job.
//
// Every node computes owners for itself, so nodes of different releases must agree on them: otherwise a job could have no owner
// during a rolling upgrade. A change to one of the ranks below therefore needs a new metadata level.
type Rank func(meta.Broker) (score uint64, eligible bool)

// Owner returns the node that runs a job: self outside a cluster, and otherwise an eligible broker, or [NoOwner]. It prefers one
// that has not withdrawn from the object store, then one that is not drained, and then the highest score.
func Owner(view *meta.State, self int32, rank Rank) int32 { return choose(view, self, rank, false) }

// OwnerWithSQL is [Owner] for a job that needs SQL workers. It prefers a drained node that has them to another that has none.
func OwnerWithSQL(view *meta.State, self int32, rank Rank) int32 {
	return choose(view, self, rank, true)
}

func choose(view *meta.State, self int32, rank Rank, needsSQL bool) int32 {
	if !view.Clustered() {
		return self
	}
	var candidates []meta.Broker
	for b := range view.Brokers() {
		if _, eligible := rank(b); eligible {
			candidates = append(candidates, b)
		}
	}
	avoid := func(isWorse func(meta.Broker) bool) {
		if rest := slices.DeleteFunc(slices.Clone(candidates), isWorse); len(rest) > 0 {
			candidates = rest
		}
	}
	avoid(func(b meta.Broker) bool { return placement.StoreReportOf(view, b.ID).Withdrawn })
	drained := placement.Drained(view)
	if needsSQL {
		avoid(func(b meta.Broker) bool {
			abilities, _ := placement.AbilitiesOf(view, b)
			return !abilities.SQL
		})
	}
	avoid(func(b meta.Broker) bool { return slices.Contains(drained, b.ID) })
	return highest(slices.Values(candidates), rank)
}

// SameOwners reports whether [Owner] and [OwnerWithSQL] return the same in two states, whatever the rank.
func SameOwners(a, b *meta.State) bool {
	if a.BrokersIndex() != b.BrokersIndex() || a.Clustered() != b.Clustered() {
		return false
	}
	for broker := range a.Brokers() {
		before, _ := placement.AbilitiesOf(a, broker)
		after, _ := placement.AbilitiesOf(b, broker)
		if before != after || placement.StoreReportOf(a, broker.ID) != placement.StoreReportOf(b, broker.ID) {
			return false
		}
	}
	return slices.Equal(placement.Drained(a), placement.Drained(b))
}

func highest(brokers iter.Seq[meta.Broker], rank Rank) int32 {
	owner := NoOwner
	var best uint64
	for broker := range brokers {
		score, eligible := rank(broker)
		if eligible && score >= best {
			owner = broker.ID
			best = score
		}
	}
	return owner
}

// IngestionRank spreads ingestions over the active brokers that have a Flight listener. It is rendezvous hashing, which moves
// only the jobs of a broker that comes or goes.
func IngestionRank(name string) Rank {
	return func(b meta.Broker) (uint64, bool) {
		return xxhash.Sum64String(fmt.Sprint(name, "/", b.ID)), b.State == meta.BrokerActive && b.Flight != ""
	}
}

// LakeRank spreads the lakes of partitioned tables over the live brokers, by rendezvous hashing.
func LakeRank(table meta.TableID) Rank {
	return func(b meta.Broker) (uint64, bool) {
		hash := fnv.New64a()
		_, _ = fmt.Fprintf(hash, "%d/%d/lake", b.ID, table) // a hash never fails
		return hash.Sum64(), b.Alive()
	}
}

// LowestActiveID ranks the active broker with the lowest id highest, for work that one node does for the whole cluster.
func LowestActiveID(b meta.Broker) (uint64, bool) {
	return uint64(math.MaxInt32 - b.ID), b.State == meta.BrokerActive
}
