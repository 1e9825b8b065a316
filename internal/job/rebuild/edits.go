package rebuild

import (
	"cmp"
	"context"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

var editReasons = map[tablecatalog.Edit]string{
	tablecatalog.Written:          "another writer has changed the table, and the topic does not have that",
	tablecatalog.Trimmed:          "rows were trimmed from the table, and the topic may bring them back",
	tablecatalog.PartitionDropped: "a partition of the table was dropped, and the topic may bring its rows back",
	tablecatalog.LeftOut:          "a DELETE or an earlier rebuild has removed rows from the table, and the topic may bring them back",
	tablecatalog.SourceLost:       "the topic has lost records whose rows the table has",
	tablecatalog.OtherSource:      "another writer or ingestion has stored rows in the table, and the topic may not have them",
}

func stopForEdit(edit tablecatalog.Edit, findings ...string) *StopError {
	return &StopError{Reason: cmp.Or(editReasons[edit], "the table was changed") + "; " + AllowLossHint, Findings: findings}
}

// checkUnedited returns a [*StopError] if a table or its buckets remember a change that an ingestion's refill would undo.
func (s *Service) checkUnedited(ctx context.Context, id meta.TableID) error {
	t, err := s.o.Catalog.ByID(id)
	switch {
	case err != nil:
		return err
	case t.Lifecycle.Edit != "":
		return stopForEdit(t.Lifecycle.Edit)
	}
	return s.eachBucket(ctx, id, func(ctx context.Context, b bucket) error {
		stored, err := s.o.Tables.Buckets.SourcesAtLeader(ctx, b.id)
		if err != nil {
			return err
		}
		isWritten, err := s.hasClientWrites(ctx, t, b, stored.ClientEnd)
		if err == nil && isWritten {
			return stopForEdit(tablecatalog.Written)
		}
		return err
	})
}

// hasClientWrites takes a bucket's ClientEnd. The rows of a log count only until they expire.
func (s *Service) hasClientWrites(ctx context.Context, t *tablecatalog.Table, b bucket, clientEnd int64) (bool, error) {
	if clientEnd == 0 || t.Keyed() {
		return clientEnd > 0, nil
	}
	state, err := s.o.Tables.Buckets.BucketState(ctx, tableservice.WireBucket(b.id))
	return state.LogStart < clientEnd, err
}

// inheritedEdit returns what the new table is to remember, since copied rows do not show their writers.
func (a *attempt) inheritedEdit(old *tablecatalog.Table, sealed *sealedTable) tablecatalog.Edit {
	shape := a.record.Shape
	keepsAsIngestionDoes := a.plan.where == nil && shape.Keep == protocol.KeepLast && shape.KeepBy == ""
	switch {
	case a.record.Refill != nil:
		return ""
	case sealed.hasClientWrites:
		return tablecatalog.Written
	case a.leftOut > 0 && !keepsAsIngestionDoes, a.updates != nil:
		return tablecatalog.LeftOut
	}
	return old.Lifecycle.Edit
}
