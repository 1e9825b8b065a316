package tablethost

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/apache/arrow-go/v18/arrow"
	"golang.org/x/time/rate"

	"github.com/tidemark-io/tidemark/internal/engine/kvtablet"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/engine/stream"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// opener makes the tablets of a bucket, once its stream is free.
type opener struct {
	o     *Options
	life  context.Context
	local *localFiles
	slots *slotTable

	counters     logtablet.Counters
	snapshotRate *rate.Limiter
	opens        chan struct{} // a semaphore
}

func (op *opener) open(ctx context.Context, s *slot) (*Bucket, error) {
	id := s.id
	table, err := op.o.Catalog.ByID(id.Table)
	if err != nil {
		return nil, err
	}
	engine, err := op.o.Streams.Engine(ctx) // which closes the streams of this node's previous engine
	if err != nil {
		return nil, err
	}
	if table.Keyed() && op.o.Meta.View().OpensOnDemand(id.Table) {
		if err := op.slots.admit(ctx, s); err != nil {
			return nil, err
		}
	}
	placed, err := op.acquire(ctx, id)
	if err != nil {
		return nil, err
	}
	b, versions := &Bucket{}, op.versions(table)
	err = limited(ctx, op.opens, func(ctx context.Context) error {
		o := op.logOptions(engine, id, placed.Stream, table, versions)
		o.LeaderEpoch = int32(placed.LeaderEpoch)
		// Not under ctx: cancelling halfway could leave the stream open with no tablet to close it.
		b.Log, err = logtablet.Open(op.life, o)
		if err != nil || !table.Keyed() {
			return err
		}
		keyed := op.kvOptions(id, placed.Stream, table, versions, b.Log)
		fallback, isRepair := op.slots.fallback(id)
		keyed.Fallback = fallback
		keyed.VerifyFirst = isRepair || Damaged(op.o.Meta.View(), id) // an open that succeeds clears that mark
		b.KV, err = op.openKV(ctx, keyed)
		if errors.Is(err, logtablet.ErrDataLoss) {
			err = fmt.Errorf("%w; see 'tidemark table repair %s'", err, table.Name)
		}
		if err != nil {
			return errors.Join(err, b.Log.Close(op.life))
		}
		return nil
	})
	// Before the bucket takes a write, every node must know that it is open here. Kafka's readers have no such promise.
	if err == nil && op.o.Announce != nil && !tablecatalog.IsTopic(table.Name) {
		op.o.Announce()
	}
	return b, err
}

func (op *opener) logOptions(
	engine *stream.Engine, id meta.BucketID, streamID catalog.StreamID, table *tablecatalog.Table, versions func() []arrowcast.Version,
) logtablet.Options {
	return logtablet.Options{
		Engine: engine, Stream: streamID,
		Store: tablecatalog.Snapshots{Log: op.o.Meta}, SnapshotKey: id.WriterSnapshotKey(), Changelog: table.Keyed(),
		Objects: op.o.Streams.Bucket, ObjectPrefix: snapshotPrefix(op.o.Meta.ClusterID(), streamID),
		WriterTTL: op.o.WriterTTL, Now: op.o.Now, Counters: &op.counters, SnapshotRate: op.snapshotRate,
		InheritedEnd: op.o.Meta.View().InheritedEnd(id), Moved: op.moved(id),
		BackgroundCodec: func() arrowbatch.Codec { return op.backgroundCodec(id.Table) },
		Sealed:          func() bool { return op.sealed(id.Table) },
		SourceExists:    func(id uint64) bool { return tablecatalog.SourceExists(op.o.Meta.View(), id) },
		Schema: func(id int16) *arrow.Schema {
			if all := versions(); int(id) < len(all) {
				return all[id].Schema
			}
			return nil
		},
	}
}

func (op *opener) kvOptions(
	id meta.BucketID, streamID catalog.StreamID, table *tablecatalog.Table, versions func() []arrowcast.Version, log *logtablet.Tablet,
) kvtablet.Options {
	return kvtablet.Options{
		Name: fmt.Sprint(streamID), Log: log, Table: table.Options, Versions: versions,
		Prefix: snapshotPrefix(op.o.Meta.ClusterID(), streamID), Store: tablecatalog.Snapshots{Log: op.o.Meta}, ManifestKey: manifestKey(id),
		RowTTL: func() kvtablet.RowTTL { return op.o.rowTTL(id.Table) }, MayExpire: op.o.MayExpire,
	}
}

// acquire waits until the previous leader has closed the stream, or its node was taken over, and returns the bucket with a
// leader epoch that was never opened.
func (op *opener) acquire(ctx context.Context, id meta.BucketID) (meta.Bucket, error) {
	for {
		changed, view := op.o.Meta.Changes(), op.o.Meta.View()
		b, _ := view.Bucket(id)
		s, _ := view.Stream(b.Stream)
		switch {
		case !op.o.leads(view, id):
			return b, ErrNotLeader
		case s.Opened && int32(s.Node) == op.o.NodeID:
			if err := op.release(ctx, s); err != nil {
				return b, err
			}
		case s.Opened:
			select {
			case <-changed:
			case <-ctx.Done():
				return b, ctx.Err()
			}
		case b.Node == op.o.NodeID && b.LeaderEpoch > s.Epoch:
			return b, nil
		default:
			_, err := meta.NewTables(op.o.Meta).LeadBucket(ctx, op.o.NodeID, op.o.NodeEpoch(), id, view.Coordinator().Epoch)
			if err != nil && !errors.Is(err, meta.CoordinatorFenced) { // a coordinator registered meanwhile
				return b, err
			}
		}
	}
}

// release closes a stream that an earlier attempt left open on this node.
func (op *opener) release(ctx context.Context, s catalog.Stream) error {
	engine, err := op.o.Streams.Engine(ctx)
	if err != nil {
		return err
	}
	return logtablet.CloseLeftOpen(ctx, engine, s)
}

// backgroundCodec returns the compression for what a table's writers sent uncompressed. Object topics get none, because every
// fetch would have to undo it.
func (op *opener) backgroundCodec(id meta.TableID) arrowbatch.Codec {
	table, err := op.o.Catalog.ByID(id)
	if err != nil || tablecatalog.IsTopic(table.Name) {
		return arrowbatch.None
	}
	if table.Options.Compression == "" {
		return table.DefaultCodec(op.o.Meta.View())
	}
	codec, _ := arrowbatch.ParseCodec(table.Options.Compression) // an unknown one is None
	return codec
}

// versions returns a function for a table's current schema versions. It keeps working after the table was dropped.
func (op *opener) versions(table *tablecatalog.Table) func() []arrowcast.Version {
	var mu sync.Mutex
	return func() []arrowcast.Version {
		mu.Lock()
		defer mu.Unlock()
		if current, err := op.o.Catalog.ByID(table.ID); err == nil {
			table = current
		}
		return table.Versions
	}
}

func (op *opener) openKV(ctx context.Context, o kvtablet.Options) (_ *kvtablet.Tablet, err error) {
	if o.Objects, err = op.o.Streams.Bucket(ctx); err != nil {
		return nil, err
	}
	o.Tablets += op.slots.expectedKeyed(op.o.Meta.View())
	o.Now = op.o.Now
	if o.Env, err = op.local.env(); err != nil {
		return nil, err
	}
	return kvtablet.Open(ctx, o)
}
