package tableservice

import (
	"context"
	"encoding/json"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/engine/kvtablet"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Lake keeps tables as Iceberg tables too. Its errors are ones that [KindOf] knows.
type Lake interface {
	// Owner returns the node that commits to a table's lake, or -1.
	Owner(*meta.Table) int32
	// Sync and Status are for the tables that this node owns. Sync returns once the lake has all rows acknowledged so far.
	Sync(ctx context.Context, id meta.TableID) error
	Status(ctx context.Context, id meta.TableID) (protocol.LakeStatus, error)
	// Refresh is a Sync that is cheap enough for every load of the table by an engine.
	Refresh(ctx context.Context, id meta.TableID) error
	// Has reports whether a table has a lake, which may be switched off. Repair and Purge are for those that this node owns.
	Has(*tablecatalog.Table) bool
	Repair(ctx context.Context, id meta.TableID, request flightrpc.RepairTable) (protocol.Repair, error)
	Purge(ctx context.Context, id meta.TableID) (protocol.Purge, error)
	// KeyedRows returns the rows that the lake has of a primary-key bucket, or nil if the table has no lake.
	KeyedRows(ctx context.Context, id meta.BucketID) (*kvtablet.Copy, error)
	// DeleteDropped deletes the files of all dropped lakes now, and EraseLocalFiles the keys that this node has indexed.
	DeleteDropped(ctx context.Context) error
	EraseLocalFiles() error
	// Unreferenced returns the keys of the files of lakes that no table had in an earlier state, or has now.
	Unreferenced(ctx context.Context, earlier *meta.State) ([]string, error)
	// WriteBucket does a task of the owner for a bucket that this node leads.
	WriteBucket(ctx context.Context, id meta.BucketID, task json.RawMessage) (json.RawMessage, error)
	// CheckRows returns an error for values that a lake cannot hold.
	CheckRows(rows arrow.RecordBatch) error
	// LimitsValues reports whether a type has such values.
	LimitsValues(t arrow.DataType) bool
	// History returns the rows that the lake has of a log table's bucket.
	History(id meta.BucketID) History
	// Snapshot and HoldFiles are for the tables that this node owns, and keep a version's files for [FileHold]. Snapshot returns
	// the current one, or nil.
	Snapshot(ctx context.Context, id meta.TableID) (Snapshot, error)
	HoldFiles(ctx context.Context, id meta.TableID, version int64) error
	// ReadFile fills p with bytes of a data or delete file.
	ReadFile(ctx context.Context, id meta.TableID, name string, p []byte, offset int64) error
}

// History is the older part of a log. It is for one goroutine.
type History interface {
	// OffsetForTimestamp returns the first offset at or after a time in ms, or the end of the history.
	OffsetForTimestamp(ctx context.Context, ms int64) (int64, error)
	// Read is [Source.Read].
	Read(ctx context.Context, r ReadRequest) (ReadResult, error)
	// Close releases what Read holds.
	Close()
}

// Lakes runs the actions on a table's lake at the node that owns it: commits, plans of files and repairs.
type Lakes struct {
	access  *Access
	nodes   *Nodes
	plans   *Plans
	meta    *meta.Log
	catalog *tablecatalog.Catalog
	tablets *tablethost.Host
	lake    Lake // may be nil
	hooks   *Hooks
}

// SyncTable returns once a table's lake has every row that was acknowledged before the call.
func (s *Lakes) SyncTable(ctx context.Context, body flightrpc.OnLake) (protocol.LakeStatus, error) {
	ctx, cancel := s.nodes.UntilStopped(ctx)
	defer cancel()
	return onOwner(ctx, s, flightrpc.ActionSyncTable, body, forwardedName(body), func(id meta.TableID) (protocol.LakeStatus, error) {
		if err := s.lake.Sync(ctx, id); err != nil {
			return protocol.LakeStatus{}, err
		}
		return s.lake.Status(ctx, id)
	})
}

// RefreshLake returns once this node knows a version of a table's lake with every row that was acknowledged before the call, or
// at once if the table has the option for stale reads. It needs only the right to read, and fails as
// [Feeds.CheckRead] does. The status has only the owner.
func (s *Lakes) RefreshLake(ctx context.Context, body flightrpc.OnLake) (protocol.LakeStatus, error) {
	ctx, cancel := s.nodes.UntilStopped(ctx)
	defer cancel()
	t, err := s.lakeTable(ctx, flightrpc.ActionRefreshLake, body.Name)
	if err != nil {
		return protocol.LakeStatus{}, err
	}
	if t.Options.LakeStaleReads {
		return protocol.LakeStatus{Owner: s.lake.Owner(t.Table)}, nil
	}
	if err := s.plans.feeds.CheckRead(ctx, t.Name, nil, ""); err != nil {
		return protocol.LakeStatus{}, err
	}
	status, err := onOwner(ctx, s, flightrpc.ActionRefreshLake, body, forwardedName(body), func(id meta.TableID) (protocol.LakeStatus, error) {
		return protocol.LakeStatus{Owner: s.nodes.self()}, s.lake.Refresh(ctx, id)
	})
	if err != nil || status.Owner == s.nodes.self() {
		return status, err
	}
	return status, s.meta.CatchUp(ctx)
}

// DescribeLake returns the lag, size and last error of a table's lake.
func (s *Lakes) DescribeLake(ctx context.Context, body flightrpc.OnLake) (protocol.LakeStatus, error) {
	return onOwner(ctx, s, flightrpc.ActionDescribeLake, body, forwardedName(body), func(id meta.TableID) (protocol.LakeStatus, error) {
		return s.lake.Status(ctx, id)
	})
}

func forwardedName(body flightrpc.OnLake) flightrpc.OnLake {
	return flightrpc.OnLake{Named: body.Named, Forwarded: true}
}

// onOwner runs an action on the node that owns a table's lake, and repeats it while the owner changes. Another node gets forwarded
// as the body.
func onOwner[Result any](
	ctx context.Context, s *Lakes, action string, body flightrpc.OnLake, forwarded any, local func(meta.TableID) (Result, error),
) (status Result, err error) {
	var deadline time.Time // from the first failure, since one attempt can take long
	for {
		t, err := s.lakeTable(ctx, action, body.Name)
		if err != nil {
			return status, err
		}
		switch owner := s.nodes.node(s.lake.Owner(t.Table)); {
		case owner.ID == s.nodes.self():
			status, err = local(t.ID)
		case owner.ID < 0 || body.Forwarded:
			err = Errorf(Unavailable, "the lake of table %q has no owner with a Flight listener", t.Name)
		default:
			err = s.nodes.CallNode(ctx, owner, action, forwarded, &status)
		}
		if deadline.IsZero() {
			deadline = time.Now().Add(leaderWait)
		}
		if err == nil || !retriable(err) || body.Forwarded || time.Now().After(deadline) {
			return status, err
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return status, context.Cause(ctx)
		}
	}
}

func (s *Lakes) lakeTable(ctx context.Context, action, name string) (*tablecatalog.Table, error) {
	t, err := s.access.table(ctx, action, name)
	if err != nil {
		return nil, err
	}
	evenIfOff := action == flightrpc.ActionRepairTable || action == flightrpc.ActionPurgePart // it may still hold older rows
	if s.lake == nil || (!t.Options.Lake && (!evenIfOff || !s.lake.Has(t))) {
		return nil, Errorf(Precondition, "table %q does not have the option lake", t.Name)
	}
	return t, nil
}

// checkLakeRows refuses values that would stop the rounds of the table's lake.
func (w *Writer) checkLakeRows(rows arrow.RecordBatch) error {
	if w.command.Delete {
		return nil
	}
	table, err := w.writes.catalog.ByID(w.table.ID) // the lake may be newer than the writer
	if err != nil {
		return err
	}
	return w.writes.checkLake(table.Options, rows)
}

func (s *Writes) checkLake(table protocol.Options, rows arrow.RecordBatch) error {
	if !table.Lake || s.lake == nil {
		return nil
	}
	if err := s.lake.CheckRows(rows); err != nil {
		return invalid("%v", err)
	}
	return nil
}
