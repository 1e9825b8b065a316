package sqlwrite

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// tableAppend is ALTER TABLE … APPEND FROM, which gives a table the rows of a log that it has not got yet; see [logAppend].
// Once the log is dropped, buckets refuse all its rows.
type tableAppend struct {
	table, source tableName
	ifExists      bool
}

// parseAppend returns nil for any other statement.
func parseAppend(p parser) *Direct {
	var a tableAppend
	p.expect("alter", "table")
	a.ifExists = p.take("if", "exists")
	a.table = p.tableName()
	if p.err != nil || !p.take("append", "from") {
		return nil
	}
	a.source = p.tableName()
	p.end()
	return &Direct{Command: "ALTER TABLE", definition: a, movesRows: true, err: p.err}
}

func (a tableAppend) run(ctx context.Context, s *Service, session Session) error {
	// A rebuild that begins after the table was found makes a table that is newer than the source, which check refuses next time.
	source, sourceErr := s.find(ctx, session, a.source)
	t, err := s.find(ctx, session, a.table)
	switch {
	case a.ifExists && isMissing(err):
		session.skip("relation %.100q does not exist", a.table.table().text)
		return nil
	case err != nil:
		return err
	case sourceErr != nil:
		return sourceErr
	}
	if l, isStaged := tablecatalog.FindLoad(s.o.Meta.View(), source.Name); isStaged {
		return s.resumeLoad(ctx, l, t, source)
	}
	if err := s.checkAppend(ctx, t, source); err != nil {
		return err
	}
	converter, err := arrowcast.Write{}.Converter(source.Newest().Schema, t.Newest().Schema)
	if err != nil {
		return err
	}
	err = logAppend{service: s, table: t, source: source, converter: converter, buckets: 1, admit: session.Admit}.run(ctx)
	if err == nil { // the source may be dropped next. Or it stays, and must then not give the same offsets to other rows
		err = s.o.Tables.Buckets.EnsureInDataStore(ctx, t.ID, source.ID)
	}
	if err != nil {
		return failure(err, "Some rows may be stored; repeating the statement stores only the others", true)
	}
	return nil
}

func (s *Service) checkAppend(ctx context.Context, t, source *tablecatalog.Table) error {
	if err := s.authorize(ctx, t.Name, auth.Write); err != nil {
		return err
	}
	if err := s.authorize(ctx, source.Name, auth.Read); err != nil {
		return err
	}
	if err := s.checkWritable(t); err != nil {
		return err
	}
	options := source.Options
	switch {
	case source.Keyed() || source.Buckets > 1 || len(options.PartitionBy) > 0 || options.Lake:
		return invalid("APPEND FROM reads only a log table with one bucket and no partitions or lake; copy %q with CREATE TABLE AS first", source.Name)
	case s.o.Tables.Feeds.IsFed(t): // whose rebuild would not notice these rows
		return invalid("an ingestion fills table %q; use INSERT", t.Name)
	case t.Lifecycle.Phase.IsRebuilding():
		return tableservice.Errorf(tableservice.Precondition, "table %q is being rebuilt; wait for that, or cancel it", t.Name)
	case source.Lifecycle.StagedMs > 0: // its rows had other offsets, under another id
		return invalid("table %q was rebuilt, so it is unknown which of its rows %q has", source.Name, t.Name)
	case t.ID == source.ID:
		return invalid("table %q cannot be appended to itself; use INSERT with a query", t.Name)
	case t.ID > source.ID: // a copy has the rows without their offsets
		return invalid("table %q was created or rebuilt after %q, so it is unknown which of those rows it has", t.Name, source.Name)
	}
	return nil
}
