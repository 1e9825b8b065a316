package sqlwrite

import (
	"context"
	"slices"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// schemaCreation is CREATE SCHEMA. A schema of SQL is a database of the server.
type schemaCreation struct {
	schema      name
	ifNotExists bool
}

func parseSchemaCreation(p *parser) (c schemaCreation) {
	c.ifNotExists = p.take("if", "not", "exists")
	if !p.is("authorization") {
		c.schema = p.schemaName()
	}
	if p.is("authorization") {
		p.fail(unsupported("AUTHORIZATION is not supported, since a schema has no owner; 'tidemark acl' gives rights"))
	}
	return c
}

func (c schemaCreation) run(ctx context.Context, s *Service, session Session) error {
	database, exists, err := s.resolveSchema(ctx, c.schema)
	if err != nil {
		return err
	}
	if !exists {
		if err := s.o.Tables.DDL.CreateDatabase(ctx, protocol.Named{Name: database}); !isTaken(err) {
			return err
		}
	}
	if !c.ifNotExists {
		return codedError{code: "42P06", err: tableservice.Errorf(tableservice.Exists, "schema %q already exists", database)}
	}
	session.skip("schema %q already exists", database)
	return nil
}

// schemaDrop is DROP SCHEMA.
type schemaDrop struct {
	schemas  []name
	ifExists bool
	// cascade also drops the schemas' tables and views, and the views that read those.
	cascade bool
}

func parseSchemaDrop(p *parser) (d schemaDrop) {
	d.ifExists = p.take("if", "exists")
	d.schemas = list(p, ",", p.schemaName)
	d.cascade = p.cascade()
	return d
}

// run checks all names and rights before it drops the first table.
func (d schemaDrop) run(ctx context.Context, s *Service, session Session) error {
	var databases, tables []string
	for _, schema := range d.schemas {
		database, exists, err := s.resolveSchema(ctx, schema)
		if err != nil {
			return err
		}
		if err := auth.Authorize(ctx, auth.Delete, auth.Topic(database+".")); err != nil {
			return err
		}
		own := slices.Concat(s.o.Catalog.PlainViewNames(database), s.o.Catalog.Names(database))
		switch {
		case !exists && d.ifExists:
			session.skip("schema %.100q does not exist", database)
		case !exists:
			return codedError{code: "3F000", err: tableservice.Errorf(tableservice.NotFound, "schema %.100q does not exist", database)}
		case database == protocol.DefaultDatabase, database == protocol.KafkaDatabase:
			return invalid("schema %q cannot be dropped", database)
		case len(own) > 0 && !d.cascade:
			return invalidAs("2BP01", "schema %q is not empty; CASCADE drops its tables and views too", database)
		case !slices.Contains(databases, database):
			databases = append(databases, database)
			tables = append(tables, own...)
		}
	}
	for _, table := range tables {
		if err := s.checkCascade(ctx, table); err != nil {
			return err
		}
	}
	if err := dropEach(ctx, tables, s.o.Tables.DDL.DropWithViews); err != nil {
		return err
	}
	return afterChanging("Dropped", tables, dropEach(ctx, databases, s.o.Tables.DDL.DropDatabase))
}

// checkCascade asks for the rights to drop a table and the views that read it. It names none, since the caller may not see them.
func (s *Service) checkCascade(ctx context.Context, table string) error {
	readers, err := s.o.Readers(table)
	if slices.ContainsFunc(append(readers, table), func(each string) bool { return !s.o.Tables.Access.May(ctx, auth.Delete, each) }) {
		return tableservice.Errorf(tableservice.Denied, "CASCADE would drop a table or view that you may not delete; nothing was dropped")
	}
	return err
}
