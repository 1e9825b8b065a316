package ingest

import (
	"cmp"
	"context"

	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// CheckAhead returns what would keep the caller from creating an ingestion of a topic that does not exist yet.
func (s *Service) CheckAhead(ctx context.Context, spec protocol.IngestionSpec) error {
	d := &definition{IngestionSpec: spec}
	d.normalize()
	if err := d.check(); err != nil {
		return err
	}
	if err := s.o.CatchUp(ctx); err != nil {
		return err
	}
	if err := cmp.Or(d.authorize(ctx), s.checkAbsent(d), s.checkTables(ctx, d), s.checkOptions(d)); err != nil {
		return err
	}
	if t := s.tableOf(d); t != nil && s.o.Catalog.IsView(t.ID) {
		return invalid("table %q is a view, so its query decides its rows", t.Name)
	}
	return cmp.Or(s.o.Prepare(ctx), s.checkLevel(d))
}
