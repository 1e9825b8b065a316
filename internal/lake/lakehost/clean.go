package lakehost

import (
	"context"
	"errors"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/lake/lakestate"
	"github.com/tidemark-io/tidemark/internal/lake/laketable"
	"github.com/tidemark-io/tidemark/meta"
)

// lateUploads is how long after a drop a node that has not seen it may still finish a file. The lake is deleted again then.
const lateUploads = 10 * time.Minute

// cleans reports whether this node deletes dropped lakes. In a cluster the holder of the metadata lease does.
func (h *Host) cleans() bool { return h.o.Standalone || h.o.Meta.Leads() }

func (h *Host) hasCleaning(view *meta.State) bool {
	for range lakestate.DroppedLakes(view) {
		return true
	}
	for id := range lakestate.Tables(view) {
		if _, exists := view.TableByID(id); !exists {
			return true
		}
	}
	return false
}

// clean deletes the files of dropped lakes until the host closes.
func (h *Host) clean() {
	emptied := map[string]bool{} // by prefix
	var again <-chan time.Time
	for {
		select {
		case <-h.wakeCleaner:
		case <-again:
		case <-h.life.Done():
			return
		}
		again = nil
		if h.hasCleaning(h.o.Meta.View()) {
			again = time.After(maxBackoff)
		}
		if !h.cleans() {
			continue
		}
		ctx, cancel := context.WithTimeout(h.life, stepTimeout)
		err := errors.Join(h.retireDropped(ctx), h.deleteRetired(ctx, emptied))
		cancel()
		if err != nil && h.life.Err() == nil {
			h.o.Log.Warn("the lake of a dropped table was not deleted; retrying", "error", err)
			_ = backoff.Sleep(h.life, maxBackoff)
		}
	}
}

// retireDropped retires the lakes of the tables that were dropped.
func (h *Host) retireDropped(ctx context.Context) (failed error) {
	view := h.o.Meta.View()
	for id := range lakestate.Tables(view) {
		if _, exists := view.TableByID(id); exists {
			continue
		}
		s, err := lakestate.Get(view, id)
		if err == nil {
			s.Dropped = true
			s, err = lakestate.Swap(ctx, h.o.Meta, id, s)
		}
		if err == nil {
			err = lakestate.Retire(ctx, h.o.Meta, id, s, h.o.Now().UnixMilli())
		}
		if !errors.Is(err, lakestate.ErrConflict) { // whose cause wakes the cleaner again
			failed = errors.Join(failed, err)
		}
	}
	return failed
}

func (h *Host) deleteRetired(ctx context.Context, emptied map[string]bool) (failed error) {
	for d, err := range lakestate.DroppedLakes(h.o.Meta.View()) {
		last := h.o.Now().Sub(time.UnixMilli(d.DroppedMs)) >= lateUploads
		if err == nil && (last || !emptied[d.Prefix]) {
			err = h.deleteFiles(ctx, d.Prefix)
			emptied[d.Prefix] = err == nil
		}
		if err == nil && last {
			delete(emptied, d.Prefix)
			err = lakestate.Forget(ctx, h.o.Meta, d)
		}
		failed = errors.Join(failed, err)
	}
	return failed
}

func (h *Host) deleteFiles(ctx context.Context, prefix string) error {
	view := h.o.Meta.View()
	for id := range lakestate.Tables(view) {
		if s, err := lakestate.Get(view, id); err != nil || s.Prefix == prefix { // a second owner has kept it
			return err
		}
	}
	storage, err := h.storage(ctx, prefix)
	if err != nil {
		return err
	}
	return laketable.Destroy(ctx, storage)
}
