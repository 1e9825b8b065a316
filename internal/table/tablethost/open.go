package tablethost

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/table/kvtablet"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/table/tablet"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/stream"
	"github.com/tidemark-io/tidemark/stream/catalog"
)

func (h *Host) open(ctx context.Context, s *slot) (*Bucket, error) {
	id := s.id
	table, err := h.o.Catalog.ByID(id.Table)
	if err != nil {
		return nil, err
	}
	engine, err := h.o.Streams.Engine(ctx) // which closes the streams of this node's previous engine
	if err != nil {
		return nil, err
	}
	if table.Keyed() && h.o.Meta.View().OpensOnDemand(id.Table) {
		if err := h.admit(ctx, s); err != nil {
			return nil, err
		}
	}
	placed, err := h.acquire(ctx, id)
	if err != nil {
		return nil, err
	}
	b, versions := &Bucket{}, h.versions(table)
	err = limited(ctx, h.opens, func(ctx context.Context) error {
		o := h.logOptions(engine, id, placed.Stream, table, versions)
		o.LeaderEpoch = int32(placed.LeaderEpoch)
		// Not under ctx: cancelling halfway could leave the stream open with no tablet to close it.
		b.Log, err = tablet.Open(h.life, o)
		if err != nil || !table.Keyed() {
			return err
		}
		keyed := h.kvOptions(id, placed.Stream, table, versions, b.Log)
		fallback, isRepair := h.fallback(id)
		keyed.Fallback = fallback
		keyed.VerifyFirst = isRepair || Damaged(h.o.Meta.View(), id) // an open that succeeds clears that mark
		b.KV, err = h.openKV(ctx, keyed)
		if errors.Is(err, tablet.ErrDataLoss) {
			err = fmt.Errorf("%w; see 'tidemark table repair %s'", err, table.Name)
		}
		if err != nil {
			return errors.Join(err, b.Log.Close(h.life))
		}
		return nil
	})
	// Before the bucket takes a write, every node must know that it is open here. Kafka's readers have no such promise.
	if err == nil && h.o.Announce != nil && !tablecatalog.IsTopic(table.Name) {
		h.o.Announce()
	}
	return b, err
}

func (h *Host) logOptions(
	engine *stream.Engine, id meta.BucketID, streamID catalog.StreamID, table *tablecatalog.Table, versions func() []arrowcast.Version,
) tablet.Options {
	return tablet.Options{
		Engine: engine, Stream: streamID,
		Store: tablecatalog.Snapshots{Log: h.o.Meta}, SnapshotKey: id.WriterSnapshotKey(), Changelog: table.Keyed(),
		Objects: h.o.Streams.Bucket, ObjectPrefix: h.snapshotPrefix(streamID),
		MaySplitAborted: func() bool { return h.o.Meta.View().Level() >= meta.LevelRelease080 },
		WriterTTL:       h.o.WriterTTL, Now: h.o.Now, Counters: &h.counters, SnapshotRate: h.snapshotRate,
		BackgroundCodec: func() arrowbatch.Codec { return h.backgroundCodec(id.Table) },
		Sealed:          func() bool { return h.sealed(id.Table) },
		SourceExists: func(id uint64) bool {
			_, exists := h.o.Meta.View().Get(tablecatalog.SourceKey(id))
			return exists
		},
		Schema: func(id int16) *arrow.Schema {
			if all := versions(); int(id) < len(all) {
				return all[id].Schema
			}
			return nil
		},
	}
}

func (h *Host) kvOptions(
	id meta.BucketID, streamID catalog.StreamID, table *tablecatalog.Table, versions func() []arrowcast.Version, log *tablet.Tablet,
) kvtablet.Options {
	return kvtablet.Options{
		Name: fmt.Sprint(streamID), Log: log, Table: table.Options, Versions: versions,
		Prefix: h.snapshotPrefix(streamID), Store: tablecatalog.Snapshots{Log: h.o.Meta}, ManifestKey: manifestKey(id),
		MayPack:      func() bool { return h.o.Meta.View().Level() >= meta.LevelRebuild },
		MayStoreList: func() bool { return h.o.Meta.View().Level() >= meta.LevelRelease080 },
	}
}

// acquire waits until the previous leader has closed the stream, or its node was taken over, and returns the bucket with a
// leader epoch that was never opened.
func (h *Host) acquire(ctx context.Context, id meta.BucketID) (meta.Bucket, error) {
	for {
		changed, view := h.o.Meta.Changes(), h.o.Meta.View()
		b, _ := view.Bucket(id)
		s, _ := view.Stream(b.Stream)
		switch {
		case !h.leads(view, id):
			return b, ErrNotLeader
		case s.Opened && int32(s.Node) == h.o.NodeID:
			if err := h.release(ctx, s); err != nil {
				return b, err
			}
		case s.Opened:
			select {
			case <-changed:
			case <-ctx.Done():
				return b, ctx.Err()
			}
		case b.Node == h.o.NodeID && b.LeaderEpoch > s.Epoch:
			return b, nil
		default:
			_, err := meta.NewTables(h.o.Meta).LeadBucket(ctx, h.o.NodeID, h.o.NodeEpoch(), id, view.Coordinator().Epoch)
			if err != nil && !errors.Is(err, meta.CoordinatorFenced) { // a coordinator registered meanwhile
				return b, err
			}
		}
	}
}

// release closes a stream that an earlier attempt left open on this node.
func (h *Host) release(ctx context.Context, s catalog.Stream) error {
	engine, err := h.o.Streams.Engine(ctx)
	if err != nil {
		return err
	}
	return tablet.CloseLeftOpen(ctx, engine, s)
}

// backgroundCodec returns the compression for what a table's writers sent uncompressed. Object topics get none, because every
// fetch would have to undo it.
func (h *Host) backgroundCodec(id meta.TableID) arrowbatch.Codec {
	table, err := h.o.Catalog.ByID(id)
	if err != nil || tablecatalog.IsTopic(table.Name) {
		return arrowbatch.None
	}
	if table.Options.Compression == "" {
		return h.o.Catalog.DefaultCodec()
	}
	codec, _ := arrowbatch.ParseCodec(table.Options.Compression) // an unknown one is None
	return codec
}

// versions returns a function for a table's current schema versions. It keeps working after the table was dropped.
func (h *Host) versions(table *tablecatalog.Table) func() []arrowcast.Version {
	var mu sync.Mutex
	return func() []arrowcast.Version {
		mu.Lock()
		defer mu.Unlock()
		if current, err := h.o.Catalog.ByID(table.ID); err == nil {
			table = current
		}
		return table.Versions
	}
}

func (h *Host) openKV(ctx context.Context, o kvtablet.Options) (_ *kvtablet.Tablet, err error) {
	if o.Objects, err = h.o.Streams.Bucket(ctx); err != nil {
		return nil, err
	}
	view := h.o.Meta.View()
	h.mu.Lock()
	o.Tablets += h.expectedKeyed(view)
	if h.kv == nil {
		h.kv, err = kvtablet.NewEnv(h.o.KVDir, h.o.Memory, h.o.KVOpenFiles, &h.kvCounters, h.o.Log)
	}
	o.Env, o.Now = h.kv, h.o.Now
	h.mu.Unlock()
	if err != nil {
		return nil, err
	}
	return kvtablet.Open(ctx, o)
}

// expectedKeyed returns how many primary-key buckets will soon share the memory: those that run, and the others of their tables
// without partitions. The caller holds h.mu.
func (h *Host) expectedKeyed(view *meta.State) (count int) {
	counted := map[meta.TableID]bool{}
	for id := range h.slots {
		t, exists := view.TableByID(id.Table)
		switch {
		case !exists || t.Kind != meta.PrimaryKeyTable || counted[t.ID]:
		case t.Partitioned:
			count++
		default:
			counted[t.ID] = true
			whole, _ := t.Partition(meta.NoPartition)
			for _, b := range whole.Buckets() {
				if h.Leader(b) == h.o.NodeID {
					count++
				}
			}
		}
	}
	return count
}
