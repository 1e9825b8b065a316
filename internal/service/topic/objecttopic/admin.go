package objecttopic

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/movestate"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicview"
)

// openWait is how long a creation waits for the new buckets. After it, clients retry until there is a leader.
const openWait = 5 * time.Second

// Admin is the topic administration that a [Host] wraps with the rules of its topics. See [backend.Backend].
type Admin interface {
	CreateTopics(ctx context.Context, topics []backend.CreateTopic) []error
	CreatePartitions(ctx context.Context, topics []backend.CreatePartitions) []error
	DeleteTopics(ctx context.Context, topics []backend.TopicID) []error
}

// PlanTopic fixes the storage of a new topic, and checks that the storage can hold it. It is a broker.Options.PlanTopic, and
// leaves a topic that it has planned as it is.
func (h *Host) PlanTopic(t backend.CreateTopic) (backend.CreateTopic, error) {
	view := h.o.Meta.View()
	pinned := h.o.Catalog.PinStorage(t.Name, t.Overrides)
	for name := range pinned {
		if _, own := t.Overrides[name]; !own {
			t.Inherited = append(slices.Clip(t.Inherited), name)
		}
	}
	t.Overrides = pinned
	switch storage := topicconfig.Storage(t.Overrides[topicconfig.StorageName]); {
	case storage.OnDisk():
		return t, h.o.Catalog.CheckDiskTopicAllowed(view, t.Name, t.Overrides)
	case storage == topicconfig.StorageChangelog:
		return t, refuseStorage(storage, "the server creates such a topic for each primary-key table")
	case t.Partitions > meta.MaxBuckets:
		return t, errTooManyBuckets
	}
	if t.DefaultReplicas {
		config, _ := h.o.Catalog.Resolve(t.Name, t.Overrides) // invalid settings are refused later
		t.Replicas = placement.DefaultObjectFactor(view, t.Replicas, placement.IsRelayed(config))
	}
	return t, nil
}

// CreateTopics creates topics as [Host.PlanTopic] plans them, and waits for the buckets of object topics.
func (h *Host) CreateTopics(ctx context.Context, topics []backend.CreateTopic) []error {
	var opening []meta.TopicID
	defer func() { h.await(ctx, opening) }()
	prepare := sync.OnceValue(func() error { return h.o.Prepare(ctx) })
	return checked(ctx, topics, h.o.Admin.CreateTopics, func(t *backend.CreateTopic) (err error) {
		*t, err = h.PlanTopic(*t)
		switch storage := topicconfig.Storage(t.Overrides[topicconfig.StorageName]); {
		case err != nil || storage.OnDisk():
			return err
		case prepare() != nil && ctx.Err() != nil:
			return ctx.Err()
		case prepare() != nil:
			return refuseStorage(storage, prepare().Error())
		}
		opening = append(opening, t.ID)
		return nil
	})
}

var errTooManyBuckets = fmt.Errorf("%w: a topic on object storage has at most %d", backend.ErrTooManyPartitions, meta.MaxBuckets)

func refuseStorage(storage topicconfig.Storage, reason string) error {
	return &topicconfig.InvalidError{Violations: []error{
		&topicconfig.ValueError{Name: topicconfig.StorageName, Value: string(storage), Reason: reason},
	}}
}

// CreatePartitions refuses changelog topics, and waits for the new buckets of object topics.
func (h *Host) CreatePartitions(ctx context.Context, topics []backend.CreatePartitions) []error {
	var opening []meta.TopicID
	defer func() { h.await(ctx, opening) }()
	return checked(ctx, topics, h.o.Admin.CreatePartitions, func(t *backend.CreatePartitions) error {
		_, moving := movestate.Get(h.o.Meta.View(), t.Topic)
		switch storage := h.storageOf(t.Topic); {
		case moving && t.Total > meta.MaxBuckets:
			return errTooManyBuckets
		case storage.OnDisk():
			return nil
		case storage == topicconfig.StorageChangelog:
			return errReadOnly
		case t.Total > meta.MaxBuckets:
			return errTooManyBuckets
		}
		opening = append(opening, t.Topic)
		return nil
	})
}

// DeleteTopics refuses changelog topics, which go with their tables.
func (h *Host) DeleteTopics(ctx context.Context, topics []backend.TopicID) []error {
	defer h.prune()
	return checked(ctx, topics, h.o.Admin.DeleteTopics, func(id *backend.TopicID) error {
		if h.storageOf(*id) == topicconfig.StorageChangelog {
			return errReadOnly
		}
		return nil
	})
}

func (h *Host) storageOf(id meta.TopicID) topicconfig.Storage {
	if t, ok := h.o.Catalog.View(h.o.Meta.View()).ByID(id); ok {
		return t.Config.Storage
	}
	return topicconfig.StorageDisk
}

// checked applies the requests that pass a check, which may change them, and returns one error for each request.
func checked[T any](ctx context.Context, requests []T, apply func(context.Context, []T) []error, check func(*T) error) []error {
	errs := make([]error, len(requests))
	var passed []T
	for i, r := range requests {
		if errs[i] = check(&r); errs[i] == nil {
			passed = append(passed, r)
		}
	}
	outcomes := apply(ctx, passed)
	for i := range errs {
		if errs[i] == nil {
			errs[i], outcomes = outcomes[0], outcomes[1:]
		}
	}
	return errs
}

// await waits until the topics' buckets are open, so that the first produce request succeeds.
func (h *Host) await(ctx context.Context, topics []meta.TopicID) {
	ctx, cancel := context.WithTimeout(ctx, openWait)
	defer cancel()
	for {
		changed := h.o.Meta.Changes()
		topics = slices.DeleteFunc(topics, func(id meta.TopicID) bool { return h.isOpen(ctx, id) })
		if len(topics) == 0 {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

func (h *Host) isOpen(ctx context.Context, id meta.TopicID) bool {
	view := h.o.Meta.View()
	t, exists := h.o.Catalog.View(view).ByID(id)
	for i := 0; exists && i < len(t.Partitions); i++ {
		if t.Partitions[i].Leader < 0 {
			return false
		}
		bucketID := topicview.MapOf(view, t).Partition(int32(i)).Bucket
		bucket, _ := view.Bucket(bucketID)
		if s, _ := view.Stream(bucket.Stream); !s.Opened {
			return false
		}
		if bucket.Node == h.o.Env.NodeID {
			_, _ = h.o.Tablet(ctx, bucketID) // only the wait matters
		}
	}
	return true
}
