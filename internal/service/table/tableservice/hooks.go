package tableservice

import (
	"context"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/hooks"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// Hooks are all that the service asks of the jobs and other parts that are built on it. Each adds its own when it is made, which
// is before a listener passes on any call.
type Hooks struct {
	// Feeders say which jobs fill a table.
	Feeders hooks.List[Feeder]
	// Views keep tables equal to queries.
	Views hooks.List[Views]
	// CaptureOffsets has at most one function, which answers for captures and views together.
	CaptureOffsets hooks.List[CaptureOffsetsFunc]
	// LastConsumed returns when a Kafka client last asked for a bucket's changelog topic, and last read changes.
	LastConsumed hooks.List[func(meta.BucketID) (asked, read time.Time)]

	// CheckRename may refuse a rename or a swap, and CheckAlteration an alteration by a client.
	CheckRename     hooks.List[RenameCheck]
	CheckAlteration hooks.List[AlterationCheck]
	// BeforeColumnRemoval runs before each alteration by a client that drops or renames a column.
	BeforeColumnRemoval hooks.List[func(context.Context, *tablecatalog.Table)]
	// BeforeDrop runs in [DDL.DropTable], once nothing refuses that.
	BeforeDrop hooks.List[func(context.Context, *tablecatalog.Table)]
	// BeforePartitionDrop runs in [DDL.DropPartition].
	BeforePartitionDrop hooks.List[PartitionDropFunc]
	// FreeSpace runs before rows are refused for lack of disk space. It reports whether it has deleted anything.
	FreeSpace hooks.List[func(context.Context) bool]

	// A purge calls the others. EraseErrors makes jobs forget their last errors, which may quote rows.
	EraseErrors hooks.List[func(context.Context, *tablecatalog.Table) error]
	// EraseObjects deletes what jobs have kept of a table in the object store.
	EraseObjects hooks.List[func(context.Context, meta.TableID) error]
	// EraseCaches runs on every node. It ends the SQL workers, which keep small tables, and erases their cached results.
	EraseCaches hooks.List[func()]
	// Copies names the copies of rows that a purge may not change.
	Copies hooks.List[CopyFinder]
}
