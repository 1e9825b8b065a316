package hosting

import (
	"cmp"
	"errors"
	"strings"

	"github.com/tidemark-io/tidemark/internal/base/parallel"
	"github.com/tidemark-io/tidemark/internal/engine/logdir"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/datadir"
)

// makeLog makes a log whose directory may not survive a crash until the creation is done.
func (s *Set) makeLog(c *logdir.Creation, t backend.CreateTopic, index int32, config topicconfig.Config) (*partition.Log, error) {
	dir, err := s.data.PreparePartition(c, t.Name, index, t.ID)
	if err != nil {
		return nil, err
	}
	return partition.Open(s.logOptions(logPlan{
		topic: t.Name, index: index, id: t.ID, dir: dir, config: config, clean: true, recovered: -1, watermark: -1, start: -1,
	}))
}

// unmakeLogs closes and discards a topic's logs from index first on, and the directories of logs that were begun. They
// hold nothing, and no client knows them. Logs come first, because closing them frees descriptors.
func (s *Set) unmakeLogs(id meta.TopicID, h *hosted, first int32) error {
	var errs []error
	for i, l := range h.logs {
		if l != nil {
			if err := s.discard(l); err != nil {
				errs = append(errs, err, s.data.Unmake(logdir.Partition{Topic: h.name, Index: first + int32(i)}, id))
			}
		}
	}
	for i, l := range h.logs {
		if l == nil {
			errs = append(errs, s.data.Unmake(logdir.Partition{Topic: h.name, Index: first + int32(i)}, id))
		}
	}
	return errors.Join(errs...)
}

// CheckName fails with a [*datadir.CaseCollisionError] if a new topic on disk would have the directories of another. The caller holds
// [Set.Lock].
func (s *Set) CheckName(name string) error {
	if !s.data.Root.IgnoresCase() {
		return nil
	}
	view := s.meta.View()
	for t := range view.Topics() {
		if t.Name != name && strings.EqualFold(t.Name, name) && !onObjectStore(s.catalog.Topic(view, t).Config) {
			return &datadir.CaseCollisionError{Name: name, Other: t.Name}
		}
	}
	return nil
}

// Create makes the partitions from first to total-1 durable, and then calls commit to add them to the metadata, so that a
// full disk refuses the request instead of leaving offline partitions. If commit is refused they are removed again. The
// caller holds [Set.Lock].
func (s *Set) Create(id meta.TopicID, name string, first, total int32, config topicconfig.Config, commit func() error) error {
	defer s.Apply(id)
	if onObjectStore(config) {
		return commit()
	}
	before, existed := s.partitions.get(id)
	if !existed {
		before = &hosted{name: name}
	}
	if err := s.data.ForgetFrom(name, first, total); err != nil {
		return err
	}
	grown := before.resized(int(total))
	added := &hosted{name: name, logs: grown.logs[first:], errs: grown.errs[first:]}
	err := s.data.Root.Create(len(added.logs), func(c *logdir.Creation) error {
		err := parallel.Each(s.env.Life, len(added.logs), s.flushWorkers(), func(i int) {
			added.logs[i], added.errs[i] = s.makeLog(c, backend.CreateTopic{Name: name, ID: id}, first+int32(i), config)
		})
		return cmp.Or(cmp.Or(added.errs...), err)
	})
	if err != nil {
		return errors.Join(err, s.unmakeLogs(id, added, first))
	}
	s.partitions.add(id, grown)
	if err = commit(); err == nil || errors.Is(err, meta.ErrOutcomeUnknown) {
		return err // after an unknown outcome the metadata log has stopped; the next start finds out
	}
	if existed {
		s.partitions.add(id, before)
	} else {
		s.partitions.take(id)
	}
	return errors.Join(err, s.unmakeLogs(id, added, first))
}
