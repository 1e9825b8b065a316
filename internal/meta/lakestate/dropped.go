package lakestate

import (
	"context"
	"iter"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
)

const droppedPrefix = "lake/dropped/"

// Dropped is a lake that no table has any more.
type Dropped struct {
	Prefix string
	// DroppedMs is in ms since 1970.
	DroppedMs int64
}

type storedDropped struct {
	jobrecord.Record
	DroppedMs int64 `json:"dropped_ms"`
}

// Retire moves a table's state, which is stored with Dropped set, to the lakes whose files are to be deleted. The table may
// then get a new lake.
func Retire(ctx context.Context, log *meta.Log, id meta.TableID, s State, nowMs int64) error {
	view := log.View()
	kv, _ := view.Get(tableKey(id))
	if kv.Version != s.Version || !s.Dropped {
		return ErrConflict
	}
	value := jobrecord.Encode(storedDropped{DroppedMs: nowMs})
	commands := []meta.Command{meta.PutKvIfAbsent{Key: droppedPrefix + s.Prefix, Value: value}, meta.DeleteKv{Key: keepKey(id)}}
	for key := range view.List(errorsOf(id)) {
		commands = append(commands, meta.DeleteKv{Key: key})
	}
	results, err := log.Propose(ctx, append(commands, meta.DeleteKvIfMatches{Key: tableKey(id), Value: kv.Value})...)
	if err == nil && results[len(results)-1].Err() != nil {
		return ErrConflict
	}
	return err
}

// DroppedLakes yields the lakes that were retired and not forgotten yet.
func DroppedLakes(view *meta.State) iter.Seq2[Dropped, error] {
	return func(yield func(Dropped, error) bool) {
		for _, prefix := range jobrecord.Names(view, droppedPrefix) {
			var stored storedDropped
			_, err := jobrecord.Load(view, droppedPrefix+prefix, &stored)
			if !yield(Dropped{Prefix: prefix, DroppedMs: stored.DroppedMs}, err) {
				return
			}
		}
	}
}

// Forget removes a dropped lake whose files are gone.
func Forget(ctx context.Context, log *meta.Log, d Dropped) error {
	_, err := log.Do(ctx, meta.DeleteKv{Key: droppedPrefix + d.Prefix})
	return err
}
