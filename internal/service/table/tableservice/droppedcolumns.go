package tableservice

import (
	"context"
	"errors"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/base/cmdline"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// checkRemaining refuses to read dropped columns, by an earlier version of a table or in a rebuild's old table. t is nil for a topic.
func (s *Access) checkRemaining(t *tablecatalog.Table, read arrowcast.Version) error {
	if t != nil && read.ID < t.Newest().ID && !t.Newest().Has(read) { // t may be from before a later version
		return Errorf(Precondition, "a column or field of table %q that the read asks for was dropped; begin again with its present columns", t.Name)
	}
	if t == nil || t.Lifecycle.Phase != tablecatalog.Retired {
		return nil
	}
	present, err := s.catalog.Table(t.Lifecycle.Owner)
	if err != nil {
		return err
	}
	if !present.Lineage().HasReplaced(routing.Identity{ID: uint64(t.ID)}) { // an earlier release has forgotten it
		return Errorf(Precondition, "table %q cannot be read, since it is no longer known which of its columns were dropped from %q; read that table",
			t.Name, present.Name)
	}
	remaining := t.Remaining(present)
	var lost []string
	for i, f := range read.Schema.Fields() {
		if !remaining.Has(read.At([]int{i})) {
			lost = append(lost, f.Name)
		}
	}
	if len(lost) == 0 {
		return nil
	}
	return Errorf(Precondition, "table %q was replaced, and its columns %.300q have values that were dropped from %q; read its other columns",
		t.Name, lost, present.Name)
}

// droppedFromRest returns how the column _rest of a rebuild's old table can be read although that rebuild has dropped other columns,
// as a view must that is behind. It returns nil if that is not needed, or if more may have been lost since.
func (s *Access) droppedFromRest(t *tablecatalog.Table) RestChanges {
	if t == nil || t.Lifecycle.Phase != tablecatalog.Retired {
		return nil
	}
	present, err := s.catalog.Table(t.Lifecycle.Owner)
	if err != nil || len(present.Lifecycle.Predecessors) == 0 || present.HasDropped() {
		return nil
	}
	latest := present.Lifecycle.Predecessors[len(present.Lifecycle.Predecessors)-1]
	remaining, version := t.RemainingWithRest(present), t.Newest()
	hasWholeColumns := remaining.Has(version.At(version.Shared(remaining)))
	if latest.ID != uint64(t.ID) || latest.Source == 0 || !hasWholeColumns || !remaining.Schema.HasField(decode.RestColumn) {
		return nil
	}
	dropped := slices.DeleteFunc(arrowcast.Names(version.Schema), remaining.Schema.HasField)
	if len(dropped) == 0 {
		return nil
	}
	return RestChangesOf(t, protocol.Reshape{Drop: dropped})
}

var errFound = errors.New("found")

// HasStored reports whether a column of text or bytes has a value that matches, in a current row or in the changelog. It checks no
// rights, and reads the whole table unless it finds one.
func (s *DDL) HasStored(ctx context.Context, t *tablecatalog.Table, column string, matches func([]byte) bool) (bool, error) {
	at := t.Newest().Schema.FieldIndices(column)
	if len(at) == 0 {
		return false, nil
	}
	err := s.eachStored(auth.WithoutSession(ctx), t, t.Newest().At(at), func(_ meta.BucketID, rows arrow.RecordBatch) error {
		for row := range int(rows.NumRows()) {
			var value []byte
			switch values := rows.Column(0).(type) {
			case *array.String:
				value = []byte(values.Value(row))
			case *array.Binary:
				value = values.Value(row)
			}
			if len(value) > 0 && rows.Column(0).IsValid(row) && matches(value) {
				return errFound
			}
		}
		return nil
	})
	if errors.Is(err, errFound) {
		return true, nil
	}
	return false, err
}

// restHasDropped reports whether a table's column _rest has values of the columns that some changes drop.
func (s *DDL) restHasDropped(ctx context.Context, t *tablecatalog.Table, changes RestChanges) (bool, error) {
	if len(changes.dropped()) == 0 || s.catalog.IsView(t.ID) {
		return false, nil
	}
	return s.HasStored(ctx, t, decode.RestColumn, func(text []byte) bool {
		_, hasDropped := changes.Apply(text)
		return hasDropped
	})
}

// checkRest refuses to drop columns or fields in place if values of them would stay readable in _rest.
func (s *DDL) checkRest(ctx context.Context, t *tablecatalog.Table, drop []string) error {
	if len(drop) == 0 || slices.Contains(drop, decode.RestColumn) {
		return nil
	}
	found, err := s.restHasDropped(ctx, t, RestChangesOf(t, protocol.Reshape{Drop: drop}))
	if err != nil || !found {
		return err
	}
	return Errorf(Precondition, "the column _rest has values of what would be dropped, and they would stay readable; drop whole columns with '%s', "+
		"which removes those values, or drop _rest too", cmdline.Join("tidemark", "table", "rebuild", t.Name, "--drop", cmdline.JoinList(drop...)))
}
