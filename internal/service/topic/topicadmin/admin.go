package topicadmin

import (
	"context"
	"errors"
	"sync"

	"github.com/tidemark-io/tidemark/internal/base/hooks"
	"github.com/tidemark-io/tidemark/internal/base/parallel"
	"github.com/tidemark-io/tidemark/internal/engine/logdir"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/topic/hosting"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicview"
)

// Options are the dependencies of an [Admin].
type Options struct {
	Env           *service.Env
	Meta          *meta.Log
	Catalog       *topicview.Catalog
	Partitions    *hosting.Set
	MaxPartitions int // negative is no limit
	// Propagate waits until other nodes have applied a change. It may be nil.
	Propagate func(context.Context)
}

// Admin changes topics and settings. It is safe for concurrent use.
type Admin struct {
	// BeforeDeletion runs before topics are deleted, and cannot refuse that.
	BeforeDeletion hooks.List[func(context.Context, []meta.TopicID)]

	config     Options
	env        *service.Env
	meta       *meta.Log
	catalog    *topicview.Catalog
	partitions *hosting.Set
	room       partitionRoom
	placing    sync.Mutex
}

// New returns an Admin. Its work ends with the life of o.Env.
func New(o Options) *Admin {
	return &Admin{config: o, env: o.Env, meta: o.Meta, catalog: o.Catalog, partitions: o.Partitions}
}

// Ensure creates an internal topic unless it exists. create is [Admin.CreateTopics], or wraps it.
func (a *Admin) Ensure(ctx context.Context, name string, partitions int32, settings map[string]string,
	create func(context.Context, []backend.CreateTopic) []error,
) error {
	if _, ok := a.meta.View().Topic(name); ok {
		return nil
	}
	err := create(ctx, []backend.CreateTopic{{
		Name: name, ID: logdir.NewUUID(), Partitions: partitions, Replicas: internalReplicas, Overrides: settings,
	}})[0]
	if errors.Is(err, backend.ErrTopicExists) {
		return nil
	}
	return err
}

// changesAtOnce is how many topics of one request are changed at the same time.
const changesAtOnce = 8

// CreateTopics carries each creation through, even if ctx ends first.
func (a *Admin) CreateTopics(ctx context.Context, topics []backend.CreateTopic) []error {
	return a.change(ctx, len(topics), func(i int) error {
		t := topics[i]
		_, created := a.env.Traces.Work(ctx, "create topic", "topic", t.Name, "partitions", t.Partitions)
		err := a.createTopic(t)
		created(err)
		return err
	})
}

// DeleteTopics carries each deletion through, even if ctx ends first.
func (a *Admin) DeleteTopics(ctx context.Context, topics []backend.TopicID) []error {
	ids := make([]meta.TopicID, len(topics))
	for i, id := range topics {
		ids[i] = id
	}
	for _, prepare := range a.BeforeDeletion.All() {
		prepare(ctx, ids)
	}
	return a.change(ctx, len(topics), func(i int) error { return a.deleteTopic(topics[i]) })
}

// CreatePartitions carries each addition through, even if ctx ends first.
func (a *Admin) CreatePartitions(ctx context.Context, topics []backend.CreatePartitions) []error {
	return a.change(ctx, len(topics), func(i int) error { return a.createPartitions(topics[i]) })
}

// SetTopicConfigs carries each change through, even if ctx ends first.
func (a *Admin) SetTopicConfigs(ctx context.Context, topics []backend.SetTopicConfigs) []error {
	return a.change(ctx, len(topics), func(i int) error { return a.setTopicConfigs(topics[i]) })
}

// SetNodeConfigs carries the change through, even if ctx ends first.
func (a *Admin) SetNodeConfigs(ctx context.Context, c backend.SetNodeConfigs) error {
	return a.change(ctx, 1, func(int) error { return a.setNodeConfigs(c) })[0]
}

// change runs several changes of topics and returns the outcome of each. A change that has begun is carried through: if
// ctx ends first, change returns ctx's error and the work continues.
func (a *Admin) change(ctx context.Context, count int, f func(i int) error) []error {
	var mu sync.Mutex
	errs := make([]error, count)
	decided := make([]bool, count)
	done := make(chan struct{})
	a.env.Go(func() {
		defer close(done)
		_ = parallel.Each(a.env.Life, count, changesAtOnce, func(i int) {
			err := a.partitions.CheckStillThere()
			if err == nil {
				err = f(i)
			}
			err = a.partitions.ClientError(err)
			mu.Lock()
			defer mu.Unlock()
			errs[i], decided[i] = err, true
		})
	})
	select {
	case <-done:
		if a.config.Propagate != nil {
			a.config.Propagate(ctx)
		}
	case <-ctx.Done():
	}
	mu.Lock()
	defer mu.Unlock()
	answer := make([]error, count)
	for i := range answer {
		switch {
		case decided[i]:
			answer[i] = errs[i]
		case ctx.Err() != nil:
			answer[i] = context.Cause(ctx)
		default:
			answer[i] = context.Cause(a.env.Life)
		}
	}
	return answer
}
