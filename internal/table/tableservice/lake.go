package tableservice

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/security/auth"
	"github.com/tidemark-io/tidemark/internal/table/kvtablet"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/meta"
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
	Repair(ctx context.Context, id meta.TableID, request protocol.RepairTable) (protocol.Repair, error)
	Purge(ctx context.Context, id meta.TableID) (protocol.Purge, error)
	// KeyedRows returns the rows that the lake has of a primary-key bucket, or nil if the table has no lake.
	KeyedRows(ctx context.Context, id meta.BucketID) (*kvtablet.Copy, error)
	// DeleteDropped deletes the files of all dropped lakes now, and EraseLocalFiles the keys that this node has indexed.
	DeleteDropped(ctx context.Context) error
	EraseLocalFiles() error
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

// SyncTable returns once a table's lake has every row that was acknowledged before the call.
func (s *Service) SyncTable(ctx context.Context, body protocol.OnLake) (protocol.LakeStatus, error) {
	ctx, cancel := s.UntilStopped(ctx)
	defer cancel()
	return s.atOwner(ctx, protocol.ActionSyncTable, body, func(id meta.TableID) (protocol.LakeStatus, error) {
		if err := s.o.Lake.Sync(ctx, id); err != nil {
			return protocol.LakeStatus{}, err
		}
		return s.o.Lake.Status(ctx, id)
	})
}

// RefreshLake returns once this node knows a version of a table's lake with every row that was acknowledged before the call, or
// at once if the table has the option for stale reads. It needs only the right to read. The status has only the owner.
func (s *Service) RefreshLake(ctx context.Context, body protocol.OnLake) (protocol.LakeStatus, error) {
	ctx, cancel := s.UntilStopped(ctx)
	defer cancel()
	t, err := s.lakeTable(ctx, protocol.ActionRefreshLake, body.Name)
	if err != nil {
		return protocol.LakeStatus{}, err
	}
	if t.Options.LakeStaleReads {
		return protocol.LakeStatus{Owner: s.o.Lake.Owner(t.Table)}, nil
	}
	status, err := s.atOwner(ctx, protocol.ActionRefreshLake, body, func(id meta.TableID) (protocol.LakeStatus, error) {
		return protocol.LakeStatus{Owner: s.o.NodeID}, s.o.Lake.Refresh(ctx, id)
	})
	if err != nil || status.Owner == s.o.NodeID {
		return status, err
	}
	return status, s.o.Meta.CatchUp(ctx)
}

// DescribeLake returns the lag, size and last error of a table's lake.
func (s *Service) DescribeLake(ctx context.Context, body protocol.OnLake) (protocol.LakeStatus, error) {
	return s.atOwner(ctx, protocol.ActionDescribeLake, body, func(id meta.TableID) (protocol.LakeStatus, error) {
		return s.o.Lake.Status(ctx, id)
	})
}

// atOwner is [onOwner] for an action whose body only names the table.
func (s *Service) atOwner(
	ctx context.Context, action string, body protocol.OnLake, local func(meta.TableID) (protocol.LakeStatus, error),
) (protocol.LakeStatus, error) {
	return onOwner(ctx, s, action, body, protocol.OnLake{Named: body.Named, Forwarded: true}, local)
}

// onOwner runs an action on the node that owns a table's lake, and repeats it while the owner changes. Another node gets forwarded
// as the body.
func onOwner[Result any](
	ctx context.Context, s *Service, action string, body protocol.OnLake, forwarded any, local func(meta.TableID) (Result, error),
) (status Result, err error) {
	var deadline time.Time // from the first failure, since one attempt can take long
	for {
		t, err := s.lakeTable(ctx, action, body.Name)
		if err != nil {
			return status, err
		}
		switch owner := s.node(s.o.Lake.Owner(t.Table)); {
		case owner.ID == s.o.NodeID:
			status, err = local(t.ID)
		case owner.ID < 0 || body.Forwarded:
			err = Errorf(Unavailable, "the lake of table %q has no owner with a Flight listener", t.Name)
		default:
			err = s.forwardTo(ctx, owner, action, forwarded, &status)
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

func (s *Service) lakeTable(ctx context.Context, action, name string) (*tablecatalog.Table, error) {
	t, err := s.table(ctx, action, name)
	if err != nil {
		return nil, err
	}
	evenIfOff := action == protocol.ActionRepairTable || action == protocol.ActionPurgePart // it may still hold older rows
	if s.o.Lake == nil || (!t.Options.Lake && (!evenIfOff || !s.o.Lake.Has(t))) {
		return nil, Errorf(Precondition, "table %q does not have the option lake", t.Name)
	}
	return t, nil
}

func (s *Service) forwardTo(ctx context.Context, node protocol.Node, action string, body, result any) error {
	peer, err := s.o.Peers.Peer(node, s.o.Meta.View().Index())
	if err != nil {
		return err
	}
	return peer.Action(ctx, action, body, result)
}

// WriteLake does a task of a lake's owner for a bucket that this node leads.
func (s *Service) WriteLake(ctx context.Context, body protocol.WriteLake) (json.RawMessage, error) {
	t, err := s.tableOf(ctx, protocol.ActionWriteLake, body.Bucket)
	if err != nil {
		return nil, err
	}
	if t == nil || s.o.Lake == nil {
		return nil, invalid("bucket %s has no lake", body.Bucket)
	}
	ctx, cancel := s.UntilStopped(ctx)
	defer cancel()
	result, err := s.o.Lake.WriteBucket(ctx, bucketID(body.Bucket), body.Task)
	if err != nil && ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	return result, s.redirect(body.Bucket, err)
}

// WriteLakeAtLeader is [Service.WriteLake] for a bucket that any node leads.
func (s *Service) WriteLakeAtLeader(ctx context.Context, id meta.BucketID, task json.RawMessage) (result json.RawMessage, err error) {
	body := protocol.WriteLake{OnBucket: protocol.OnBucket{Bucket: wireBucket(id)}, Task: task}
	err = s.atLeader(ctx, body.Bucket, func(peer Peer) (err error) {
		if peer != nil {
			return peer.Action(ctx, protocol.ActionWriteLake, body, &result)
		}
		result, err = s.WriteLake(ctx, body)
		return err
	})
	return result, err
}

// HighWatermark returns the end of a bucket that any node leads. It does not open an idle one, whose end is as of this node's
// metadata.
func (s *Service) HighWatermark(ctx context.Context, id meta.BucketID) (int64, error) {
	view := s.o.Meta.View()
	b, exists := view.Bucket(id)
	if stream, _ := view.Stream(b.Stream); exists && !stream.Opened {
		return stream.End, nil
	}
	state, err := s.BucketState(ctx, wireBucket(id))
	return state.HighWatermark, err
}

// checkLakeRows refuses values that would stop the rounds of the table's lake.
func (w *Writer) checkLakeRows(rows arrow.RecordBatch) error {
	if w.command.Delete {
		return nil
	}
	table, err := w.service.o.Catalog.ByID(w.table.ID) // the lake may be newer than the writer
	if err != nil {
		return err
	}
	return w.service.checkLake(table.Options, rows)
}

// checkStoredForLake refuses a lake for a table that has values which would stop its rounds.
func (s *Service) checkStoredForLake(ctx context.Context, t *tablecatalog.Table, dropped []string) error {
	var limited []int
	for i, f := range t.Newest().Schema.Fields() {
		if s.o.Lake != nil && s.o.Lake.LimitsValues(f.Type) && !slices.Contains(dropped, f.Name) {
			limited = append(limited, i)
		}
	}
	if len(limited) == 0 {
		return nil
	}
	// The caller learns no value, so it needs no right to read.
	return s.eachStored(auth.WithoutSession(ctx), t, t.Newest().At(limited), func(id meta.BucketID, rows arrow.RecordBatch) error {
		if err := s.o.Lake.CheckRows(rows); err != nil {
			return invalid("bucket %s has a value that a lake cannot hold: %v", id, err)
		}
		return nil
	})
}

func (s *Service) checkLake(table protocol.Options, rows arrow.RecordBatch) error {
	if !table.Lake || s.o.Lake == nil {
		return nil
	}
	if err := s.o.Lake.CheckRows(rows); err != nil {
		return invalid("%v", err)
	}
	return nil
}
