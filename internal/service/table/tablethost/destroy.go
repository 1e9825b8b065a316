package tablethost

import (
	"context"
	"fmt"
	"strings"
	"time"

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

// droppedCloseTime is how long the stream of a dropped bucket may take to close.
const droppedCloseTime = 10 * time.Second

// DestroyDropped deletes what is left of the dropped buckets whose streams are closed. In a cluster the holder of the
// metadata lease does it. Call it after every change of the metadata, and again after an error.
func (h *Host) DestroyDropped(ctx context.Context, view *meta.State) error {
	if err := h.deleteUnclosed(ctx, view); err != nil {
		return err
	}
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

// deleteUnclosed deletes this node's streams of dropped buckets that do not close in time. Closing waits for the upload of their
// last rows, which a full store takes only after something has been deleted.
func (h *Host) deleteUnclosed(ctx context.Context, view *meta.State) error {
	waiting, cancel := context.WithTimeout(ctx, droppedCloseTime)
	defer cancel()
	for d := range view.Dropped() {
		s, isOpen := h.awaitClosed(waiting, d.Stream)
		if !isOpen {
			continue
		}
		if err := h.o.deleteOpenStream(ctx, s); err != nil {
			return err
		}
	}
	return nil
}

// deleteOpenStream takes the stream of a dropped bucket that is open on this node.
func (o *Options) deleteOpenStream(ctx context.Context, s catalog.Stream) error {
	closing := meta.CloseStream{Node: o.NodeID, NodeEpoch: o.NodeEpoch(), Stream: s.ID, Epoch: s.Epoch}
	// In one call, since the engine goes on without a stream that was deleted, but takes one that was closed for a takeover.
	_, err := o.Meta.Propose(ctx, closing, meta.DeleteStream(closing))
	return err
}

// discardStaged deletes the stream of a load's dropped table before it is closed. Closing it would upload the new rows of all of the
// node's streams, for each statement. After a failure, the stream is closed as any other.
func (rn *runner) discardStaged(id meta.BucketID) {
	view := rn.o.Meta.View()
	for d := range view.Dropped() {
		if d.BucketID != id || !strings.Contains(d.Name, tablecatalog.LoadMark) {
			continue
		}
		if s, _ := view.Stream(d.Stream); s.Opened && int32(s.Node) == rn.o.NodeID {
			ctx, cancel := context.WithTimeout(rn.life, droppedCloseTime)
			_ = rn.o.deleteOpenStream(ctx, s)
			cancel()
		}
	}
}

// awaitClosed waits until a stream is not open on this node, or ctx ends.
func (h *Host) awaitClosed(ctx context.Context, id catalog.StreamID) (s catalog.Stream, isOpen bool) {
	for {
		changed := h.o.Meta.Changes()
		s, _ = h.o.Meta.View().Stream(id)
		if !s.Opened || int32(s.Node) != h.o.NodeID {
			return s, false
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return s, true
		}
	}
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
