package sqlwrite

import (
	"context"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/format/sqllex"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// tableCreation is CREATE TABLE with columns. As with the other definitions, its parser begins after the command's words.
type tableCreation struct {
	table       tableName
	ifNotExists bool
	columns     columnList
	options     tableOptions
}

const noStorageOptions = "PostgreSQL's options for storage, partitions, replication and triggers have no effect; 'tidemark table' sets a table's options"

func parseTableCreation(p *parser) (c tableCreation) {
	c.ifNotExists = p.take("if", "not", "exists")
	c.table = p.tableName()
	p.expect("(")
	c.columns.parseItem(p)
	for p.take(",") {
		c.columns.parseItem(p)
	}
	p.expect(")")
	if p.take("partition", "by") {
		c.options.hasOthers = true
		p.name()
		p.skipParentheses()
	}
	if p.take("with") {
		c.options.parse(p, false)
	}
	if p.kind == sqllex.Word {
		p.fail(unsupported("%.50s is not supported in CREATE TABLE; 'tidemark table create' sets a table's options", strings.ToUpper(p.text)))
	}
	return c
}

func (c tableCreation) run(ctx context.Context, s *Service, session Session) error {
	fields, warnings, err := c.columns.fields(session)
	if err != nil {
		return err
	}
	if c.options.hasOthers {
		warnings = append(warnings, noStorageOptions)
	}
	key, err := selectColumns(fields, c.columns.key)
	if err != nil {
		return err
	}
	skipped, err := session.skipConstraints(unenforcedKey(key)...)
	if err != nil {
		return err
	}
	warnings = append(warnings, skipped...)
	database, _, err := s.resolveSchema(ctx, c.table.schemaForNew(session))
	if err != nil {
		return err
	}
	body := protocol.CreateTable{Schema: protocol.Schema{Schema: arrow.NewSchema(fields, nil)}}
	body.Name = s.newName(ctx, database, c.table.table())
	for _, column := range key {
		body.Options.PrimaryKey = append(body.Options.PrimaryKey, column.Name)
	}
	if body.Options, err = c.options.applyTo(body.Options, fields); err != nil {
		return err
	}
	_, err = s.o.Tables.DDL.CreateTable(ctx, body)
	if c.ifNotExists && isTaken(err) {
		session.skip("relation %.100q already exists", c.table.table().text)
		return nil
	}
	if err == nil {
		warnOf(ctx, body.Name, warnings)
	}
	return err
}

// find returns a table that the caller may describe.
func (s *Service) find(ctx context.Context, session Session, table tableName) (*tablecatalog.Table, error) {
	full, err := s.resolve(ctx, session, table)
	if err != nil {
		return nil, err
	}
	if tablecatalog.IsTopic(full) {
		return nil, invalidAs("42809", "%q is a topic, which SQL only reads; see 'tidemark topic'", full)
	}
	if s.o.Tables.Catalog.PlainView(ctx, full) != nil {
		return nil, invalidAs("42809", "%q is a plain view, which has no rows of its own; use CREATE OR REPLACE VIEW or DROP VIEW", full)
	}
	return s.table(ctx, full)
}

// index is CREATE INDEX, which only warns unless it is UNIQUE beyond the key. It would change no result, and pandas sends it between creating a table and filling it.
type index struct {
	table    tableName
	isUnique bool
	columns  []name // nil unless it has only plain ones
}

func parseIndex(p *parser, isUnique bool) index {
	p.take("concurrently")
	p.take("if", "not", "exists")
	if !p.is("on") {
		p.name()
	}
	p.expect("on")
	p.take("only")
	i := index{table: p.tableName(), isUnique: isUnique}
	if p.take("using") {
		p.name()
	}
	i.columns = p.plainColumns()
	p.skipRest()
	return i
}

func (i index) run(ctx context.Context, s *Service, session Session) error {
	t, err := s.find(ctx, session, i.table)
	if err != nil {
		return err
	}
	if i.isUnique && !impliesUnique(t.Options.PrimaryKey, i.columns) {
		skipped, err := session.skipConstraints("UNIQUE")
		if err != nil {
			return err
		}
		warnOf(ctx, t.Name, skipped)
	}
	warning.Add(ctx, "no index was created on %q: tables have none besides their primary key", t.Name)
	return nil
}
