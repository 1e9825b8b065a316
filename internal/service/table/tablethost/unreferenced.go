package tablethost

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/tidemark-io/tidemark/internal/engine/stream"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/objstore"
)

// IsStoreShared reports whether another cluster's objects may be in the object store.
func (h *Host) IsStoreShared() bool { return h.o.Streams.IsShared() }

// Unreferenced lists the object store, and returns the keys of the streams' objects and the snapshots' files that the metadata has
// forgotten. It deletes nothing.
func (h *Host) Unreferenced(ctx context.Context) ([]string, error) {
	if err := h.o.Meta.CatchUp(ctx); err != nil {
		return nil, err
	}
	engine, err := h.o.Streams.Engine(ctx)
	if err != nil {
		return nil, err
	}
	objects, err := engine.Unreferenced(ctx)
	if err != nil {
		return nil, err
	}
	files, err := h.unreferencedSnapshots(ctx)
	return append(objects, files...), err
}

// unreferencedSnapshots returns the files of buckets that no longer exist. A bucket that exists sweeps its own.
func (h *Host) unreferencedSnapshots(ctx context.Context) (keys []string, err error) {
	store, err := h.o.Streams.Bucket(ctx)
	if err != nil {
		return nil, err
	}
	store = stream.Retrying(store)
	prefix := fmt.Sprintf("kv/%s/", h.o.Meta.ClusterID())
	files := map[catalog.StreamID][]string{}
	for object, err := range objstore.Objects(ctx, store.List, prefix) {
		if err != nil {
			return nil, err
		}
		number, _, _ := strings.Cut(strings.TrimPrefix(object.Key, prefix), "/")
		id, err := strconv.ParseInt(number, 10, 64)
		if _, exists := h.o.Meta.View().Stream(catalog.StreamID(id)); err == nil && !exists {
			files[catalog.StreamID(id)] = append(files[catalog.StreamID(id)], object.Key)
		}
	}
	if err := h.o.Meta.CatchUp(ctx); err != nil { // so that it knows the bucket of each file
		return nil, err
	}
	view := h.o.Meta.View()
	for d := range view.Dropped() {
		delete(files, d.Stream)
	}
	for id, listed := range files {
		if _, exists := view.Stream(id); exists {
			continue
		}
		// A bucket is forgotten after its files were deleted, which may have been after the listing.
		_, err := store.Head(ctx, listed[0])
		if err == nil {
			keys = append(keys, listed...)
		} else if !errors.Is(err, objstore.ErrNotFound) {
			return nil, err
		}
	}
	return keys, nil
}
