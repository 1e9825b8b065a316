package lakehost

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/parquet/compress"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketable"
	"github.com/tidemark-io/tidemark/internal/engine/lake/laketest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/lakestate"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost/hosttest"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/mem"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	freshness    = 10 * time.Second
	logRetention = 20 * time.Second
	// settle lets a round run, the log be trimmed, and idle buckets close.
	settle = 2 * time.Minute
)

var (
	dayAndN = arrowtest.Schema("day int64, n int64")
	tableT  = protocol.Named{Name: "t"}
)

func logOptions(partitionBy ...string) protocol.Options {
	return protocol.Options{Lake: true, LakeFreshnessMs: freshness.Milliseconds(), LogRetentionMs: logRetention.Milliseconds(), PartitionBy: partitionBy}
}

// rig is a single node with the table "t", in virtual time.
type rig struct {
	*tableservice.Service
	*testing.T
	ctx   context.Context
	node  *hosttest.Node
	store *faultstore.Store // of the lakes alone
	host  *Host
	// clockLead puts the clock of the lakes ahead. They remove nothing by age while isClockInDoubt.
	clockLead      atomic.Int64
	isClockInDoubt atomic.Bool
	// hold, unless nil, applies to every bucket.
	hold atomic.Pointer[kafkalog.Hold]
	// viewHold does too.
	viewHold atomic.Pointer[tablethost.ViewHold]
}

// resetZstd keeps arrow-go from using the channels of one bubble in the next: it makes its shared decoder outside of any, and
// empties its pools of encoders.
func resetZstd(t *testing.T) {
	codec, err := compress.GetCodec(compress.Codecs.Zstd)
	require.NoError(t, err)
	runtime.GC()
	runtime.GC()
	require.Equal(t, []byte("a"), codec.Decode(nil, codec.Encode(nil, []byte("a"))))
}

func run(t *testing.T, options protocol.Options, test func(*rig)) {
	resetZstd(t)
	synctest.Test(t, func(t *testing.T) {
		r := &rig{T: t, ctx: t.Context(), node: hosttest.Start(t, meta.NewestLevel), store: faultstore.New(mem.New(), nil)}
		rules := Rules{Meta: r.node.Meta}
		r.node.Catalog = tablecatalog.New(r.node.Meta, tablecatalog.Options{CheckLake: rules.CheckTable, RenumberLake: rules})
		cache := r.newCache()
		r.node.Lake = cache
		r.node.Hold = cache.o.Hold
		r.node.ViewHold = cache.o.ViewHold
		r.node.Restart()
		r.host, r.Service = r.start(cache)
		r.create(options)
		test(r)
	})
}

func (r *rig) newCache() *Cache {
	return NewCache(Options{
		NodeID: hosttest.NodeID, Meta: r.node.Meta, Catalog: r.node.Catalog, Standalone: true, Memory: 64 << 20, ReadBytes: 1,
		Store:    func(context.Context) (objstore.Store, error) { return r.store, nil },
		Location: func() (string, error) { return "s3://bucket/", nil },
		Policy:   laketable.Policy{SnapshotRetention: freshness, Grace: freshness, SortedFileBytes: 4 << 10, MayExpire: func() bool { return !r.isClockInDoubt.Load() }},
		Hold:     func(meta.BucketID) kafkalog.Hold { return *cmp.Or(r.hold.Load(), &kafkalog.Hold{}) },
		ViewHold: func(meta.BucketID) tablethost.ViewHold { return *cmp.Or(r.viewHold.Load(), &tablethost.ViewHold{}) },
		Now:      func() time.Time { return time.Now().Add(time.Duration(r.clockLead.Load())) },
		Log:      slog.New(slog.NewTextHandler(r.Output(), nil)),
	})
}

// start makes a host and its table service, and makes it follow the metadata.
func (r *rig) start(cache *Cache) (h *Host, _ *tableservice.Service) {
	n := r.node
	n.Jump(time.Since(n.Now())) // the store dates its objects by the bubble's clock
	service := tableservice.New(tableservice.Options{
		NodeID: hosttest.NodeID, Meta: n.Meta, Catalog: n.Catalog, Tablets: n.Host, LookupBytes: 1 << 26, Now: n.Now,
		Address: func(int32) string { return "" },
		NewLake: func(buckets *tableservice.Buckets) tableservice.Lake {
			h = New(cache, n.Host, buckets)
			return h
		},
	})
	ctx, cancel := context.WithCancel(context.Background())
	var following sync.WaitGroup
	following.Go(func() {
		for ctx.Err() == nil {
			changed := n.Meta.Changes()
			_ = h.Reconcile(ctx, n.Meta.View()) // which cannot fail
			select {
			case <-changed:
			case <-ctx.Done():
			}
		}
	})
	r.Cleanup(func() {
		cancel()
		following.Wait()
		require.NoError(r, h.Close(context.Background()))
	})
	return h, service
}

// pass lets time go by in steps, so that commit times and timers agree.
func (r *rig) pass(d time.Duration) {
	for ; d > 0; d -= time.Second {
		r.node.Pass(time.Second)
	}
}

func (r *rig) create(options protocol.Options) {
	_, err := r.node.Catalog.Create(r.ctx, "t", dayAndN, options)
	require.NoError(r, err)
	synctest.Wait()
}

func (r *rig) table() *tablecatalog.Table {
	t, err := r.node.Catalog.Table("t")
	require.NoError(r, err)
	return t
}

func (r *rig) alter(change protocol.Alteration) error {
	_, err := r.DDL.AlterTable(r.ctx, flightrpc.AlterTable{Named: tableT, Alteration: change})
	return err
}

func (r *rig) put(command flightrpc.Put, rows arrow.RecordBatch) error {
	command.Op, command.Path = flightrpc.OpAppendTable, []string{"t"}
	w, err := r.Writes.OpenWriter(r.ctx, command, rows.Schema(), tableservice.WriterOptions{})
	require.NoError(r, err)
	defer func() { require.NoError(r, w.Close()) }()
	return w.Write(r.ctx, tableservice.Input{Rows: rows})
}

func (r *rig) write(rows string) {
	r.Helper()
	require.NoError(r, r.put(flightrpc.Put{}, arrowtest.Rows(r, r.table().Newest().Schema, rows)))
}

func (r *rig) sync() protocol.LakeStatus {
	r.Helper()
	status, err := r.Lakes.SyncTable(r.ctx, flightrpc.OnLake{Named: tableT})
	require.NoError(r, err)
	return status
}

func (r *rig) status() protocol.LakeStatus {
	status, err := r.Lakes.DescribeLake(r.ctx, flightrpc.OnLake{Named: tableT})
	require.NoError(r, err)
	return status
}

func (r *rig) state() lakestate.State {
	s, err := lakestate.Get(r.node.Meta.View(), r.table().ID)
	require.NoError(r, err)
	return s
}

// inLake returns the sorted rows that an Iceberg reader sees.
func (r *rig) inLake() string {
	r.Helper()
	lake := laketest.Open(r, r.store, r.state().MetadataKey)
	return strings.Join(slices.Sorted(slices.Values(lake.Lines(lake.Current()))), " ")
}

// inLogs returns the number of rows that the buckets' logs have.
func (r *rig) inLogs() (rows int64) {
	for p := range r.table().Partitions() {
		for n := range p.Buckets() {
			b, err := r.node.Host.Bucket(r.ctx, meta.BucketID{Table: r.table().ID, Partition: p.ID, Bucket: n})
			require.NoError(r, err)
			rows += b.Log.HighWatermark() - b.Log.LogStart()
			b.Release()
		}
	}
	return rows
}

func (r *rig) plan(selection flightrpc.Selection) *tableservice.Plan {
	r.Helper()
	p, err := r.Plans.Plan(r.ctx, "t", selection)
	require.NoError(r, err)
	require.NoError(r, r.Plans.Pin(r.ctx, p))
	return p
}

func (r *rig) read(selection flightrpc.Selection) string {
	r.Helper()
	return r.readPlan(r.plan(selection))
}

func (r *rig) readPlan(p *tableservice.Plan) string {
	r.Helper()
	var batches []string
	require.NoError(r, r.Scans.Read(r.ctx, p, func(rows arrow.RecordBatch, _ protocol.Batch) error {
		batches = append(batches, arrowtest.Text(rows))
		return nil
	}))
	return strings.Join(batches, " ")
}

func (r *rig) all() string { return r.read(flightrpc.Selection{}) }

// storedBatches returns each batch with its offsets and commit time.
func (r *rig) storedBatches() (batches []string) {
	p := r.plan(flightrpc.Selection{})
	p.KeepStoredBatches()
	require.NoError(r, r.Scans.Read(r.ctx, p, func(rows arrow.RecordBatch, info protocol.Batch) error {
		batches = append(batches, fmt.Sprint(info.BaseOffset, info.LastOffset, info.CommitTimestamp, rows.Schema(), arrowtest.Text(rows)))
		return nil
	}))
	return batches
}

func (r *rig) trim(offset int64) {
	state, err := r.Buckets.Trim(r.ctx, flightrpc.Trim{Bucket: r.plan(flightrpc.Selection{}).Table.Buckets[0].Bucket, Offset: offset})
	require.NoError(r, err)
	require.Equal(r, offset, state.LogStart)
}

// files returns the keys in the store that have a suffix.
func (r *rig) files(suffix string) (keys []string) {
	page, err := r.store.List(r.ctx, objstore.ListRequest{})
	require.NoError(r, err)
	for _, object := range page.Objects {
		if strings.HasSuffix(object.Key, suffix) {
			keys = append(keys, object.Key)
		}
	}
	return keys
}
