package mirrorhost

import (
	"context"
	"slices"

	"github.com/tidemark-io/tidemark/internal/job/mirror/mirrorstate"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// itemsPerChange bounds an entry of the metadata log.
const itemsPerChange = 100

// ownedPlan is how users or quotas here follow the source's. A mirror changes and deletes only those that it created.
type ownedPlan[K comparable] struct {
	create, update, remove []K
	// foreign differ from the source's, and were not created by the mirror.
	foreign []K
}

// planOwned compares both sides. The order within each list is unspecified.
func planOwned[K comparable, V any](source, here map[K]V, owned []K, equal func(a, b V) bool) ownedPlan[K] {
	var plan ownedPlan[K]
	isOwned := setOf(owned)
	for key, theirs := range source {
		ours, exists := here[key]
		switch {
		case exists && equal(theirs, ours):
		case isOwned[key]:
			plan.update = append(plan.update, key)
		case exists:
			plan.foreign = append(plan.foreign, key)
		default:
			plan.create = append(plan.create, key)
		}
	}
	for _, key := range owned {
		if _, exists := source[key]; !exists {
			plan.remove = append(plan.remove, key)
		}
	}
	return plan
}

// changed returns the items that the plan creates, updates or removes.
func (plan ownedPlan[K]) changed() []K { return slices.Concat(plan.create, plan.update, plan.remove) }

// apply carries out the plan. follow adds to a change what makes one item as it is in the source.
func (plan ownedPlan[K]) apply(ctx context.Context, p *pass, owned mirrorstate.Owned[K], follow func(*auth.Change, K)) error {
	log := p.host.options.Meta
	mirror := p.conn.mirror.Name
	// Remembered first and forgotten last, so that a crash leaves nothing that a later deletion would miss.
	if err := owned.Remember(ctx, log, mirror, plan.create); err != nil {
		return err
	}
	for items := range slices.Chunk(plan.changed(), itemsPerChange) {
		var change auth.Change
		for _, item := range items {
			follow(&change, item)
		}
		if err := p.host.options.Policy.Apply(ctx, "mirror "+mirror, change); err != nil {
			return err
		}
	}
	return owned.Forget(ctx, log, mirror, plan.remove)
}
