package ingest

import (
	"context"
	"errors"
	"slices"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// noteEarlierRows makes a table remember that it had rows before a definition began, unless those are the ingestion's own.
func (ds *definitions) noteEarlierRows(ctx context.Context, d *definition) error {
	t := ds.tableOf(d)
	if t == nil || t.Lifecycle.Edit != "" || len(d.FormerSources) > 0 {
		return nil
	}
	if isEmpty, _ := ds.isEmpty(ctx, t); isEmpty { // a table that cannot be counted may have rows
		return nil
	}
	return ds.o.Catalog.NoteEdit(ctx, t.ID, tablecatalog.OtherSource)
}

func (ds *definitions) isEmpty(ctx context.Context, t *tablecatalog.Table) (bool, error) {
	ctx, cancel := context.WithTimeout(auth.WithoutSession(ctx), recountTimeout)
	defer cancel()
	counted, err := ds.o.Tables.Plans.Count(ctx, t.Name, flightrpc.Selection{})
	return err == nil && counted.Rows == 0, err
}

// noteSharedRows makes a table that other ingestions go on filling remember a definition that is about to be removed.
func (ds *definitions) noteSharedRows(ctx context.Context, d *definition) error {
	isOther := func(other *definition) bool { return other.Name != d.Name && other.Refills == "" }
	if !slices.ContainsFunc(ds.index().byTable[d.Table], isOther) {
		return nil
	}
	err := ds.o.Catalog.NoteEdit(ctx, d.TableID, tablecatalog.OtherSource)
	if errors.Is(err, tablecatalog.ErrNotFound) {
		return nil
	}
	return err
}

// warnOfEarlierEdits warns whoever rebuilds an ingestion that has run under a release whose tables remembered no removal of rows.
func (ck *checker) warnOfEarlierEdits(ctx context.Context, d *definition) {
	t := ck.definitions.tableOf(d)
	if d.KnowsEdits || t == nil || (t.Keyed() && !t.Partitioned) {
		return
	}
	warning.Add(ctx, "rows that were trimmed from table %q or dropped with a partition before release 0.8.0 come back as the topic has them", t.Name)
}
