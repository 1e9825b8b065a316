package tablethost

import (
	"context"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/base/failing"
	"github.com/tidemark-io/tidemark/internal/engine/kvtablet"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// manifestKey lies below the writer snapshot's key, so the metadata log refuses it after a drop, and keeps the bucket's
// tombstone while it exists.
func manifestKey(id meta.BucketID) string { return id.WriterSnapshotKey() + "/kv" }

func snapshotPrefix(cluster string, id catalog.StreamID) string {
	return fmt.Sprintf("kv/%s/%d/", cluster, id)
}

// DestroyDropped deletes what is left of the dropped buckets whose streams are closed. In a cluster the holder of the
// metadata lease does it. Call it after every change of the metadata, and again after an error.
func (h *Host) DestroyDropped(ctx context.Context, view *meta.State) error {
	if !h.o.Standalone && !h.o.Meta.Leads() {
		return nil
	}
	var group errgroup.Group
	group.SetLimit(concurrentOpens)
	for d := range view.Dropped() {
		group.Go(func() error { return h.destroy(ctx, d) })
	}
	err := group.Wait()
	h.o.Failures.Report(failing.Task{Kind: failing.GarbageCollection, Part: "dropped buckets"}, maxBackoff, err)
	return err
}

func (h *Host) destroy(ctx context.Context, d meta.DroppedBucket) error {
	engine, err := h.o.Streams.Engine(ctx)
	if err != nil {
		return err
	}
	view := h.o.Meta.View()
	s, exists := view.Stream(d.Stream)
	if s.Opened {
		return nil
	}
	if exists {
		if err := engine.DeleteStream(ctx, d.Stream, s.Epoch); err != nil {
			return err
		}
	}
	if _, keyed := view.Get(manifestKey(d.BucketID)); keyed || tablecatalog.IsTopic(d.Name) { // a topic may have lists of aborted transactions
		objects, err := h.o.Streams.Bucket(ctx)
		if err != nil {
			return err
		}
		if err := kvtablet.DeleteSnapshots(ctx, objects, snapshotPrefix(h.o.Meta.ClusterID(), d.Stream)); err != nil {
			return err
		}
	}
	return logtablet.DeleteBucketKeys(ctx, tablecatalog.Snapshots{Log: h.o.Meta}, d.WriterSnapshotKey())
}
