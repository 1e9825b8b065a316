package mirrorstate

import (
	"context"
	"crypto/sha256"
	"fmt"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/service/security/quota"
)

// Owned is a kind of item that a mirror creates here, and may therefore change and delete. K identifies one.
type Owned[K comparable] struct{ prefix string }

// QuotaID names one limit of an entity, by Kafka's key.
type QuotaID struct {
	quota.Entity
	Key string `json:"key"`
}

func (id QuotaID) String() string { return id.Key + " of " + id.Entity.String() }

// OwnedUsers are the users that mirrors created, by name.
func OwnedUsers() Owned[string] { return Owned[string]{prefix: "mirror/users/"} }

// OwnedQuotas are the quotas that mirrors set.
func OwnedQuotas() Owned[QuotaID] { return Owned[QuotaID]{prefix: "mirror/quotas/"} }

type ownedItem[K any] struct {
	Record
	Item K `json:"item"`
}

func (o Owned[K]) key(mirror string, item K) string {
	return fmt.Sprintf("%s%s/%x", o.prefix, mirror, sha256.Sum256(jobrecord.Encode(item)))
}

// List returns the items of a mirror.
func (o Owned[K]) List(view *meta.State, mirror string) (all []K, err error) {
	records, err := list[ownedItem[K]](view, o.prefix+mirror+"/")
	for _, r := range records {
		all = append(all, r.Item)
	}
	return all, err
}

// Remember durably adds to [Owned.List].
func (o Owned[K]) Remember(ctx context.Context, log *meta.Log, mirror string, items []K) error {
	return proposeEach(ctx, log, items, func(item K) meta.Command {
		return jobrecord.Put(o.key(mirror, item), ownedItem[K]{Item: item})
	})
}

// Forget durably removes from [Owned.List].
func (o Owned[K]) Forget(ctx context.Context, log *meta.Log, mirror string, items []K) error {
	return proposeEach(ctx, log, items, func(item K) meta.Command { return meta.DeleteKv{Key: o.key(mirror, item)} })
}

// ForgetAll durably empties [Owned.List]. The items themselves stay.
func (o Owned[K]) ForgetAll(ctx context.Context, log *meta.Log, mirror string) error {
	items, err := o.List(log.View(), mirror)
	if err != nil {
		return err
	}
	return o.Forget(ctx, log, mirror, items)
}
