package hosting

import (
	"context"
	"errors"
	"time"

	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/rewindstate"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/datadir"
)

// Reconcile makes the set agree with the metadata log. It is a reconcile.Func, and never waits for the object store.
func (s *Set) Reconcile(ctx context.Context, view *meta.State) (err error) {
	if s.catalog.Outdated(view) {
		unlock := s.LockAll()
		err = s.applyDefaults()
		unlock()
	}
	apply := func(id meta.TopicID, name string) {
		defer s.Lock(name)()
		s.Apply(id)
	}
	mayHaveDeleted := s.reconciled.Load() == nil // while this node was away
	changed := s.changedTopics(view)
	// Deletions come first: a new topic of the same name needs the directories.
	for id := range changed {
		h, isHosted := s.partitions.get(id)
		_, exists := view.TopicByID(id)
		if !exists && isHosted && h.applied != nil {
			apply(id, h.name)
		}
		mayHaveDeleted = mayHaveDeleted || !exists
	}
	for id := range changed {
		t, exists := view.TopicByID(id)
		if h, isHosted := s.partitions.get(id); exists && (!isHosted || h.stale || h.applied != s.catalog.Definition(view, t)) {
			apply(id, t.Name)
		}
	}
	if mayHaveDeleted { // after a failure, the next deletion or start removes them
		err = errors.Join(err, s.meta.DoAll(ctx, rewindstate.DropDeleted(s.meta.View())...))
	}
	return errors.Join(err, s.recordRewinds(ctx))
}

// changedTopics returns the topics whose logs may not agree with the metadata, since either has changed after the last call.
func (s *Set) changedTopics(view *meta.State) map[meta.TopicID]bool {
	earlier := s.reconciled.Swap(view)
	changed := s.partitions.takeAdded() // such a topic may have come and gone between the two states
	for id := range view.ChangedTopics(earlier) {
		changed[id] = true
	}
	if earlier != nil && earlier.BrokersIndex() != view.BrokersIndex() {
		for t := range view.WritableTopics() {
			changed[t.ID] = true
		}
	}
	return changed
}

// applyDefaults puts the stored settings of nodes in force. The caller holds LockAll.
func (s *Set) applyDefaults() error {
	if err := s.catalog.LoadNodeSettings(s.meta.View(), s.env.Log); err != nil {
		return err
	}
	for id := range s.partitions.snapshot() {
		s.Apply(id)
	}
	s.followProducerExpiry()
	return nil
}

// Apply reconciles one topic with the newest metadata. The caller holds [Set.Lock].
func (s *Set) Apply(id meta.TopicID) {
	view := s.meta.View()
	t, exists := view.TopicByID(id)
	h, ok := s.partitions.get(id)
	if !exists {
		if ok && h.applied != nil {
			s.drop(id)
		}
		return
	}
	want := s.catalog.Topic(view, t)
	if !ok {
		if view.Clustered() && !onObjectStore(want.Config) {
			s.dropNamesake(view, t.Name)
		}
		h = &hosted{name: t.Name}
	}
	if h.applied == want && !h.stale {
		return
	}
	count := len(want.Partitions)
	if onObjectStore(want.Config) {
		count = 0
		if _, moved := view.ObjectTopicTable(id); moved && len(h.logs) > 0 {
			h = s.dropMoved(id, h, time.Duration(want.Config.FileDeleteDelayMs)*time.Millisecond)
		}
	}
	h = h.resized(count)
	changed := h.applied != nil && (h.applied.ConfigVersion != want.ConfigVersion || !h.applied.Config.Equal(want.Config))
	for _, l := range h.logs {
		if l != nil && changed {
			_ = l.PrepareConfig(s.env.Life, want.Config) // for a change made on another node; the log reports a failed sync
			l.SetConfig(want.Config)
		}
	}
	if view.Clustered() {
		s.applyReplicas(h, t, want)
		defer s.notifyReplication()
	} else {
		s.raiseEpochs(h, want)
	}
	h.applied, h.stale = want, false
	s.partitions.add(id, h)
}

// raiseEpochs gives the logs of a node without peers the leader epochs of the metadata.
func (s *Set) raiseEpochs(h *hosted, want *backend.Topic) {
	for i, l := range h.logs {
		if l == nil || i >= len(want.Partitions) {
			continue
		}
		if err := l.RaiseLeaderEpoch(want.Partitions[i].LeaderEpoch); err != nil {
			s.env.Log.Error("a leader epoch cannot begin", "partition", l.String(), "error", err)
			s.applyLater(l.TopicID(), h.name)
		}
	}
}

// drop closes the logs of a deleted topic and schedules the removal of their directories.
func (s *Set) drop(id meta.TopicID) {
	h := s.partitions.take(id)
	dirs, err := s.retireLogs(id, h)
	s.mu.Lock()
	notify := s.onDelete
	s.mu.Unlock()
	for _, f := range notify {
		f()
	}
	keys := []string{datadir.DeletingKey(id)}
	if err != nil {
		// The topic is gone, as requested; the next start resumes with its directories.
		s.env.Log.Error("directories of a deleted topic could not be moved aside", "topic", h.name, "error", err)
		keys = nil
	}
	s.removeLater(dirs, keys, time.Duration(h.applied.Config.FileDeleteDelayMs)*time.Millisecond)
}

// onObjectStore reports whether a topic's records are in tablets. The set holds no logs or directories for it.
func onObjectStore(config topicconfig.Config) bool {
	return !config.Storage.OnDisk()
}
