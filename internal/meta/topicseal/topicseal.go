// Package topicseal stops the writes to a topic that is about to be deleted, and keeps where its partitions end.
//
// A leader acknowledges no write once its metadata has the seal. So the ends that leaders report after they have caught up are
// final for as long as the seal stays. They are stored in the seal's own record, so that lifting it also removes them. It needs
// [meta.LevelRelease0120].
package topicseal

import (
	"context"
	"encoding/hex"
	"errors"
	"iter"
	"strings"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
)

const prefix = "sealed-topics/"

var errChanged = errors.New("the seal of the topic was changed at the same time")

type record struct {
	jobrecord.Record
	// Ends is indexed by partition. It is empty until all leaders have answered.
	Ends []int64 `json:"ends,omitempty"`
}

func key(id meta.TopicID) string { return prefix + hex.EncodeToString(id[:]) }

// Has reports whether a topic is sealed.
func Has(view *meta.State, id meta.TopicID) bool {
	_, isSealed := view.Get(key(id))
	return isSealed
}

// Watch returns [Has] for the newest state of a log. A call costs one lookup.
func Watch(log *meta.Log, id meta.TopicID) func() bool {
	k := key(id)
	return func() bool {
		_, isSealed := log.View().Get(k)
		return isSealed
	}
}

// Seal seals a topic, and then stores the ends that readEnds gets from leaders which have caught up. After an error the topic may
// be sealed, too.
func Seal(ctx context.Context, log *meta.Log, id meta.TopicID, readEnds func(context.Context) ([]int64, error)) error {
	if _, err := log.Do(ctx, meta.PutKvIfAbsent{Key: key(id), Value: jobrecord.Encode(&record{})}); err != nil {
		return err
	}
	var r record
	found, err := jobrecord.Load(log.View(), key(id), &r)
	switch {
	case err != nil || len(r.Ends) > 0:
		return err
	case !found:
		return errChanged
	}
	r.Ends, err = readEnds(ctx)
	if err != nil {
		return err
	}
	return jobrecord.Save(ctx, log, key(id), &r, errChanged)
}

// Ends returns for each partition an offset above all that were acknowledged, or nil if that is not known.
func Ends(view *meta.State, id meta.TopicID) []int64 {
	var r record
	if _, err := jobrecord.Load(view, key(id), &r); err != nil {
		return nil
	}
	return r.Ends
}

// All yields the sealed topics, also the deleted ones, each with the version of its seal.
func All(view *meta.State) iter.Seq2[meta.TopicID, uint64] {
	return func(yield func(meta.TopicID, uint64) bool) {
		for k, kv := range view.List(prefix) {
			id, err := hex.DecodeString(strings.TrimPrefix(k, prefix))
			if err == nil && len(id) == len(meta.TopicID{}) && !yield(meta.TopicID(id), kv.Version) {
				return
			}
		}
	}
}

// Lift returns the command that removes a seal with its ends.
func Lift(id meta.TopicID) meta.Command { return meta.DeleteKv{Key: key(id)} }
