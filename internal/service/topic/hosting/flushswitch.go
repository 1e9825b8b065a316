package hosting

import (
	"errors"

	"github.com/tidemark-io/tidemark/internal/base/parallel"
	"github.com/tidemark-io/tidemark/internal/engine/logdir"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/objectstate"
	"github.com/tidemark-io/tidemark/internal/service/backend"
)

// leavers are the logs that stop following the page cache under settings that are about to become durable. From then on a
// start takes the checkpointed high watermarks as flushed, so that has to be true first.
type leavers struct {
	logs     []*partition.Log
	config   []topicconfig.Config // of each
	unopened []logdir.Partition   // logs that cannot be synced
}

// leavePageCache reports whether a log stops following the page cache with a change of its settings.
func leavePageCache(from, to topicconfig.Config) bool {
	return from.Flush == topicconfig.FlushOS && to.Flush != topicconfig.FlushOS
}

// add records the logs of a topic whose settings are about to change.
func (v *leavers) add(h *hosted, from, to topicconfig.Config) {
	if !leavePageCache(from, to) {
		return
	}
	for i, l := range h.logs {
		if l == nil {
			v.unopened = append(v.unopened, logdir.Partition{Topic: h.name, Index: int32(i)})
			continue
		}
		v.logs, v.config = append(v.logs, l), append(v.config, to)
	}
}

// prepare syncs the visible records of open logs, and removes the high watermarks of the others from the checkpoint. After a
// failure the open ones are as they were.
func (v *leavers) prepare(s *Set) error {
	if err := s.data.ForgetWatermarks(v.unopened); err != nil {
		return err
	}
	errs := make([]error, len(v.logs))
	err := parallel.Each(s.env.Life, len(v.logs), s.flushWorkers(), func(i int) {
		errs[i] = v.logs[i].PrepareConfig(s.env.Life, v.config[i])
	})
	if err = errors.Join(append(errs, err)...); err != nil {
		v.stay()
	}
	return err
}

// refused lets the logs follow the page cache as before if the settings were refused. After any other failure it is not
// known which settings the next start will read, so they stay prepared.
func (v *leavers) refused(err error) {
	var rejection *meta.Rejection
	if errors.As(err, &rejection) || errors.Is(err, backend.ErrConfigChanged) {
		v.stay()
	}
}

func (v *leavers) stay() {
	for _, l := range v.logs {
		l.SetConfig(l.Config())
	}
}

// leaversUnder returns the logs that stop following the page cache under other settings of nodes.
func (s *Set) leaversUnder(nodes backend.NodeConfigs) (leaving leavers) {
	view := s.meta.View()
	for t := range view.Topics() {
		h, ok := s.partitions.get(t.ID)
		if !ok {
			continue // it is being deleted
		}
		if config, err := s.catalog.ResolveUnder(nodes, t.Name, objectstate.Settings(t)); err == nil {
			leaving.add(h, s.catalog.Topic(view, t).Config, config)
		}
	}
	return leaving
}

// commit prepares the logs and then stores the settings.
func (v *leavers) commit(s *Set, store func() error) error {
	if err := v.prepare(s); err != nil {
		return err
	}
	err := store()
	v.refused(err)
	return err
}

// Reconfigure prepares a topic's logs for new settings, calls commit to store those in the metadata, and applies them.
// The caller holds [Set.Lock].
func (s *Set) Reconfigure(t *meta.Topic, config topicconfig.Config, commit func() error) error {
	defer s.Apply(t.ID)
	var leaving leavers
	if h, ok := s.partitions.get(t.ID); ok && h.applied != nil {
		leaving.add(h, h.applied.Config, config)
	}
	return leaving.commit(s, commit)
}

// ReconfigureAll is [Set.Reconfigure] for the default settings. The caller holds [Set.LockAll].
func (s *Set) ReconfigureAll(next backend.NodeConfigs, commit func() error) error {
	leaving := s.leaversUnder(next)
	if err := leaving.commit(s, commit); err != nil {
		return err
	}
	return s.applyDefaults()
}
