// Package mirrorstate keeps mirrors and their topics in the metadata, as JSON under the keys "mirror/…".
package mirrorstate

import (
	"context"
	"errors"
	"math"
	"slices"
	"sync/atomic"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/mirrorapi"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
)

const (
	mirrorPrefix = "mirror/mirrors/"
	topicPrefix  = "mirror/topics/"
)

// ErrChanged says that a record was changed by somebody else since it was read.
var ErrChanged = jobrecord.Conflict(errors.New("the mirror was changed in the meantime; try again"))

// Record is what all stored records have.
type Record struct {
	jobrecord.Record
	// Name is the end of the key.
	Name string `json:"-"`
}

func (r *Record) setName(name string) { r.Name = name }

// Mirror is a stored mirror.
type Mirror struct {
	Record
	Spec mirrorapi.Spec `json:"spec"`
	// SourceCluster is the id of the source, if it has one.
	SourceCluster string `json:"source_cluster,omitempty"`
	// Sealed are the encrypted secrets. Without any that are confidential, Public has the rest.
	Sealed []byte            `json:"sealed,omitempty"`
	Public mirrorapi.Secrets `json:"public,omitzero"`
	Paused bool              `json:"paused,omitempty"`
	// Promoted says that the whole mirror was, so that it copies nothing more.
	Promoted bool `json:"promoted,omitempty"`
	// WatchesSource says that a promoted mirror still looks for new records in the source. One that release 0.3.0 promoted has
	// no credentials left for that.
	WatchesSource bool `json:"watches_source,omitempty"`
}

// Topic ties a topic to a mirror. It is stored before the topic is created, so that no producer comes first, and stays after a
// promotion, for clients that still know the source's leader epochs.
type Topic struct {
	Record
	Mirror     string                `json:"mirror"`
	ID         meta.TopicID          `json:"id"`
	SourceID   [16]byte              `json:"source_id"` // zero if the source has no topic ids
	State      partition.MirrorState `json:"state"`
	FirstEpoch int32                 `json:"first_epoch"`
	// Paused has the reason for each partition that no longer continues the source's log.
	Paused map[int32]string `json:"paused,omitempty"`
	// FirstEnds are the source's log ends when the topic was created here, by partition.
	FirstEnds []int64 `json:"first_ends,omitempty"`
	// KeyChecks has the partitions that may lack a tombstone, until their keys have been compared with the source's. The value is the
	// leader epoch in which that was last noted.
	KeyChecks map[int32]int32 `json:"key_checks,omitempty"`
	// Tracked has the partitions for which KeyChecks is complete. A release before 0.11.0 notes no gap, and drops both fields.
	Tracked []int32 `json:"tracked,omitempty"`
	// PromotedMs is when producers were admitted, in ms since 1970, or 0.
	PromotedMs int64 `json:"promoted_ms,omitempty"`
	// Ends are the log ends at the promotion, by partition.
	Ends []int64 `json:"ends,omitempty"`
	// SourceEnds are the source's at the promotion, unless it was forced. Ends are higher by the markers that it wrote.
	SourceEnds []int64 `json:"source_ends,omitempty"`
}

// SetKeyCheck changes KeyChecks for the leader of an epoch, and reports whether the record must be stored. A former leader cannot
// settle what its successor has noted. A note is stored even if it is there, so that no settlement under way can follow it.
func (t *Topic) SetKeyCheck(index, leaderEpoch int32, isOwed bool) (mustStore bool) {
	noted, isNoted := t.KeyChecks[index]
	if noted > leaderEpoch {
		return false
	}
	if !isOwed {
		delete(t.KeyChecks, index)
		return isNoted
	}
	if t.KeyChecks == nil {
		t.KeyChecks = map[int32]int32{}
	}
	t.KeyChecks[index] = leaderEpoch
	return true
}

// OwesKeyCheck reports whether the keys of a partition have yet to be compared with the source's.
func (t *Topic) OwesKeyCheck(index int32, isCompacted bool) bool {
	_, isNoted := t.KeyChecks[index]
	return isNoted || (isCompacted && !slices.Contains(t.Tracked, index))
}

// Track says that a partition is empty or that its keys were compared, and reports whether the record must be stored.
func (t *Topic) Track(index int32) (mustStore bool) {
	if slices.Contains(t.Tracked, index) {
		return false
	}
	t.Tracked = append(t.Tracked, index)
	return true
}

// CopiedUpTo returns the offset of the source from which a partition of a promoted topic was not copied.
func (t *Topic) CopiedUpTo(index int32) int64 {
	switch {
	case int(index) < len(t.SourceEnds):
		return t.SourceEnds[index]
	case int(index) < len(t.Ends):
		return t.Ends[index]
	}
	return 0
}

type stored[T any] interface {
	*T
	jobrecord.Document
	setName(string)
}

func get[T any, P stored[T]](view *meta.State, prefix, name string) (*T, error) {
	value := P(new(T))
	if found, err := jobrecord.Load(view, prefix+name, value); !found {
		return nil, err
	}
	value.setName(name)
	return value, nil
}

func list[T any, P stored[T]](view *meta.State, prefix string) (all []*T, err error) {
	for _, name := range jobrecord.Names(view, prefix) {
		value, err := get[T, P](view, prefix, name)
		if err != nil {
			return nil, err
		}
		all = append(all, value)
	}
	return all, nil
}

func remove(ctx context.Context, log *meta.Log, prefix string, r *Record) error {
	kv, ok := log.View().Get(prefix + r.Name)
	if !ok || kv.Version != r.Version {
		return ErrChanged
	}
	_, err := log.Do(ctx, meta.DeleteKvIfMatches{Key: prefix + r.Name, Value: kv.Value})
	if errors.Is(err, meta.Redundant) {
		return ErrChanged
	}
	return err
}

// GetMirror returns the caller's own copy of a mirror, or nil.
func GetMirror(view *meta.State, name string) (*Mirror, error) {
	return get[Mirror](view, mirrorPrefix, name)
}

// Mirrors returns all mirrors in the order of their names.
func Mirrors(view *meta.State) ([]*Mirror, error) { return list[Mirror](view, mirrorPrefix) }

// ChangedMirrors returns the names of the mirrors that were created, changed or deleted since an earlier state.
func ChangedMirrors(earlier, view *meta.State) []string {
	return jobrecord.ChangedNames(earlier, view, mirrorPrefix)
}

// MayHaveNewOrphans reports whether a topic's record may have lost its topic or its mirror since an earlier state, which may be nil.
func MayHaveNewOrphans(earlier, view *meta.State) bool {
	if earlier == nil {
		return true
	}
	for range view.ChangedKeys(earlier, topicPrefix) {
		return true
	}
	for id := range view.ChangedTopics(earlier) {
		if _, exists := view.TopicByID(id); !exists {
			return true
		}
	}
	return len(ChangedMirrors(earlier, view)) > 0
}

// SetPaused implements jobs.Definition.
func (m *Mirror) SetPaused(isPaused bool) (mustStore bool) {
	m.Paused = isPaused
	return true
}

// Save stores the mirror durably, unless that fails with [ErrChanged].
func (m *Mirror) Save(ctx context.Context, log *meta.Log) error {
	return jobrecord.Save(ctx, log, mirrorPrefix+m.Name, m, ErrChanged)
}

// Delete removes the mirror durably, unless that fails with [ErrChanged].
func (m *Mirror) Delete(ctx context.Context, log *meta.Log) error {
	return remove(ctx, log, mirrorPrefix, &m.Record)
}

// GetTopic returns the caller's own copy of a topic's record, or nil. The topic need not exist.
func GetTopic(view *meta.State, name string) (*Topic, error) {
	return get[Topic](view, topicPrefix, name)
}

// AllTopics returns every record of a topic, in the order of their names.
func AllTopics(view *meta.State) ([]*Topic, error) { return list[Topic](view, topicPrefix) }

// Topics returns the records of a mirror's topics that exist, in the order of their names.
func Topics(view *meta.State, mirror string) ([]*Topic, error) {
	all, err := AllTopics(view)
	return slices.DeleteFunc(all, func(t *Topic) bool { return t.Mirror != mirror || t.Partitions(view) == 0 }), err
}

// Partitions returns how many partitions the topic has, or 0 if it does not exist.
func (t *Topic) Partitions(view *meta.State) int32 {
	topic, ok := view.TopicByID(t.ID)
	if !ok {
		return 0
	}
	return topic.Partitions()
}

// Save stores the record durably, unless that fails with [ErrChanged].
func (t *Topic) Save(ctx context.Context, log *meta.Log) error {
	return jobrecord.Save(ctx, log, topicPrefix+t.Name, t, ErrChanged)
}

// Delete removes the record durably, unless that fails with [ErrChanged].
func (t *Topic) Delete(ctx context.Context, log *meta.Log) error {
	return remove(ctx, log, topicPrefix, &t.Record)
}

// UpdateTopic applies change to the newest record of the topic with this id, and stores it if change returns true.
func UpdateTopic(ctx context.Context, log *meta.Log, name string, id meta.TopicID, change func(*Topic) bool) error {
	return jobrecord.RetryConflicts(func() error {
		t, err := GetTopic(log.View(), name)
		if err != nil || t == nil || t.ID != id {
			return err
		}
		changed := change(t)
		if !changed {
			return nil
		}
		return t.Save(ctx, log)
	})
}

// CheckWritable returns a [partition.MirroredError] if the topic is mirrored and not yet promoted.
func CheckWritable(view *meta.State, id meta.TopicID) error {
	topic, ok := view.TopicByID(id)
	if !ok {
		return nil
	}
	t, err := GetTopic(view, topic.Name)
	if err != nil || t == nil || t.ID != id || t.State == partition.Promoted {
		return err
	}
	return &partition.MirroredError{Mirror: t.Mirror}
}

// ReadOnlyUntil returns when a topic that began as a mirror's copy got its first producers, in ms since 1970. It is 0 for other topics,
// and the largest number until the promotion.
func ReadOnlyUntil(view *meta.State, name string) (ms int64) {
	t, err := GetTopic(view, name)
	switch {
	case err != nil:
		return math.MaxInt64
	case t == nil || t.Partitions(view) == 0:
		return 0
	case t.State != partition.Promoted:
		return math.MaxInt64
	}
	return t.PromotedMs
}

// Watch returns [partition.Options].Mirror for one log. For an ordinary topic a call costs one lookup in the metadata.
func Watch(view func() *meta.State, topic string, id meta.TopicID, index int32) func() partition.Mirror {
	type decoded struct {
		version uint64
		mirror  partition.Mirror
	}
	var last atomic.Pointer[decoded]
	key := topicPrefix + topic
	return func() partition.Mirror {
		state := view()
		kv, ok := state.Get(key)
		if !ok {
			return partition.Mirror{}
		}
		if d := last.Load(); d != nil && d.version == kv.Version {
			return d.mirror
		}
		d := &decoded{version: kv.Version}
		t, err := GetTopic(state, topic)
		switch {
		case err != nil: // nobody may append
			d.mirror = partition.Mirror{Name: "(unreadable)", State: partition.Promoting}
		case t.ID == id:
			d.mirror = partition.Mirror{Name: t.Mirror, State: t.State, FirstEpoch: t.FirstEpoch}
			if int(index) < len(t.Ends) {
				d.mirror.End = t.Ends[index]
			}
		}
		last.Store(d)
		return d.mirror
	}
}
