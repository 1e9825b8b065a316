package tablet

import (
	"context"
	"fmt"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	bucket "github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
)

// Tablet is an open log. Offsets count its rows from 0.
type Tablet struct {
	store     *Store
	id        string
	table     *tablecatalog.Table
	columns   arrowcast.Version // those that the caller knows
	log       *bucket.Tablet
	retention bucket.Retention

	snapshotted time.Time // used only by the store's maintenance
	release     *release  // nil while it is open; guarded by Store.mu
}

// Schema returns the columns that reads return.
func (t *Tablet) Schema() *arrow.Schema { return t.columns.Schema }

// Schemas returns every version of the schema. The index is [Header.SchemaID], and each version adds columns to the one before.
func (t *Tablet) Schemas() []*arrow.Schema { return schemasOf(t.table) }

func schemasOf(table *tablecatalog.Table) (schemas []*arrow.Schema) {
	for _, version := range table.Versions {
		schemas = append(schemas, version.Schema)
	}
	return schemas
}

// ID identifies the tablet among those of all stores, for as long as it exists. A tablet that is destroyed and made again has another
// ID, and its offsets begin at 0 again. So has one whose log may have gone back with a lost WAL store; see [DetachLostWAL]. So save the
// ID with an offset, and compare it before you continue there. Its form may vary.
func (t *Tablet) ID() string { return t.id }

// idOf includes the time of creation, because a store that is restored from a copy gives out the numbers of tables again.
func idOf(cluster string, state *meta.State, table *tablecatalog.Table) string {
	id := fmt.Sprintf("%s-%d-%d", cluster, table.ID, table.CreatedMs)
	if loss := streamhost.LossOf(state, bucketOf(table.ID)); loss.Change > 0 {
		return fmt.Sprintf("%s-%d", id, loss.Change)
	}
	return id
}

// schemaOf returns a version of the schema, or nil.
func (t *Tablet) schemaOf(id int16) *arrow.Schema {
	version, _ := t.table.Version(id)
	return version.Schema
}

// Offsets are the bounds of a log. LogStart <= HighWatermark <= LogEnd.
type Offsets struct {
	// LogStart is the offset of the oldest row that is not trimmed.
	LogStart int64
	// HighWatermark is the offset after the last durable row.
	HighWatermark int64
	// LogEnd is the offset of the next row to be appended.
	LogEnd int64
}

// Offsets returns the current offsets. It does no I/O.
func (t *Tablet) Offsets() Offsets {
	return Offsets{LogStart: t.log.LogStart(), HighWatermark: t.log.HighWatermark(), LogEnd: t.log.LogEnd()}
}

// WaitPast waits until the row at an offset is durable or the timeout has passed, and returns the high watermark in either case. It fails
// when ctx ends, or the tablet is closed.
func (t *Tablet) WaitPast(ctx context.Context, offset int64, timeout time.Duration) (highWatermark int64, err error) {
	highWatermark, err = t.log.WaitPast(ctx, offset, timeout)
	return highWatermark, t.store.explain(ctx, err)
}

// OffsetForTimestamp returns the first offset that was committed in or after the millisecond of a time, or the high watermark if there is
// none. A time in the future is an [ErrInvalid]. It reads at most about log2 of the number of batches, and fewer if rows came evenly.
func (t *Tablet) OffsetForTimestamp(ctx context.Context, at time.Time) (int64, error) {
	offset, err := t.log.OffsetForTimestamp(ctx, at.UnixMilli())
	return offset, t.store.explain(ctx, err)
}

// Trim durably removes the rows below an offset. They leave the object store in the background, usually within an hour, or with
// [Store.Maintain]. An offset above the high watermark is an [ErrOffsetOutOfRange]. After other errors all those rows or none of them
// are removed, and the call can be repeated.
func (t *Tablet) Trim(ctx context.Context, offset int64) error {
	err := t.log.Trim(ctx, offset)
	if err == nil { // the retention may have been first, and does not wait for the catalog
		err = t.store.streams.SaveCatalog(ctx)
	}
	return t.store.explain(ctx, err)
}
