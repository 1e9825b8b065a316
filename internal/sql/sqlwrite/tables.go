package sqlwrite

import (
	"context"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/base/sqllex"
	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// tableCreation is CREATE TABLE with columns. Like those of the other definitions, its parser begins after the command's words.
type tableCreation struct {
	table       tableName
	ifNotExists bool
	columns     columnList
}

func parseTableCreation(p *parser) (c tableCreation) {
	c.ifNotExists = p.take("if", "not", "exists")
	c.table = p.tableName()
	p.expect("(")
	c.columns.parseItem(p)
	for p.take(",") {
		c.columns.parseItem(p)
	}
	p.expect(")")
	if p.kind == sqllex.Word {
		p.fail(unsupported("%.50s is not supported in CREATE TABLE; 'tidemark table create' sets a table's options", strings.ToUpper(p.text)))
	}
	return c
}

func (c tableCreation) run(ctx context.Context, s *Service, session Session) error {
	key, err := selectColumns(c.columns.fields, c.columns.key)
	if err != nil {
		return err
	}
	database, _, err := s.resolveSchema(ctx, c.table.schemas(session)[0])
	if err != nil {
		return err
	}
	body := protocol.CreateTable{Schema: protocol.Schema{Schema: arrow.NewSchema(c.columns.fields, nil)}}
	body.Name = s.newName(ctx, database, c.table.table())
	for _, column := range key {
		body.Options.PrimaryKey = append(body.Options.PrimaryKey, column.Name)
	}
	_, err = s.o.Tables.DDL.CreateTable(ctx, body)
	if c.ifNotExists && isTaken(err) {
		session.skip("relation %.100q already exists", c.table.table().text)
		return nil
	}
	if err == nil {
		warning.AddAll(ctx, c.columns.warnings)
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

// alteration is ALTER TABLE, which renames or replaces the table, or adds columns.
type alteration struct {
	table    tableName
	ifExists bool
	newName  name
	added    columnList
	// replacement is the table or view after REPLACE WITH.
	replacement tableName
	// mayExist tells of each added column whether it has IF NOT EXISTS.
	mayExist []bool
}

func parseAlteration(p *parser) (a alteration) {
	a.ifExists = p.take("if", "exists")
	p.take("only")
	a.table = p.tableName()
	if p.take("rename", "to") {
		a.newName = p.name()
		return a
	}
	if !a.ifExists && p.take("replace", "with") {
		a.replacement = p.tableName()
		return a
	}
	a.mayExist = list(p, ",", func() bool {
		if !p.take("add") {
			p.fail(unsupported("ALTER TABLE takes only RENAME TO and ADD COLUMN; 'tidemark table alter' makes other changes"))
		}
		p.take("column")
		mayExist := p.take("if", "not", "exists")
		a.added.parseItem(p)
		return mayExist
	})
	if a.added.key != nil {
		p.fail(unsupported("ALTER TABLE cannot add a PRIMARY KEY; use 'tidemark table rebuild'"))
	}
	for _, field := range a.added.fields {
		if !field.Nullable {
			p.fail(unsupported("the new column %.100q cannot be NOT NULL, since it is null in the rows that exist", field.Name))
		}
	}
	return a
}

func (a alteration) run(ctx context.Context, s *Service, session Session) error {
	if a.replacement != nil {
		return a.replace(ctx, s, session)
	}
	t, err := s.find(ctx, session, a.table)
	switch {
	case a.ifExists && isMissing(err):
		session.skip("relation %.100q does not exist", a.table.table().text)
		return nil
	case err != nil:
		return err
	case a.newName.text == "":
		return a.addColumns(ctx, s, session, t)
	}
	database, _ := protocol.SplitName(t.Name)
	to := s.newName(ctx, database, a.newName)
	if to == t.Name { // only the case changes
		to = database + "." + a.newName.text
	}
	_, err = s.o.Tables.DDL.RenameTable(ctx, protocol.RenameTable{Named: protocol.Named{Name: t.Name}, To: to, TableID: uint64(t.ID)})
	return err
}

// replace takes the first name as CREATE TABLE does, since nothing need have it.
func (a alteration) replace(ctx context.Context, s *Service, session Session) error {
	database, _, err := s.resolveSchema(ctx, a.table.schemas(session)[0])
	if err != nil {
		return err
	}
	replacement, err := s.resolve(ctx, session, a.replacement)
	if err != nil {
		return err
	}
	return s.o.Relations.ReplaceRelation(ctx, s.newName(ctx, database, a.table.table()), replacement)
}

func (a alteration) addColumns(ctx context.Context, s *Service, session Session, t *tablecatalog.Table) error {
	existing := t.Newest().Schema.Fields()
	var added []arrow.Field
	for i, field := range a.added.fields {
		switch {
		case !hasColumn(existing, field.Name):
			added = append(added, field)
		case a.mayExist[i]:
			session.skip("column %.100q already exists", field.Name)
		default:
			return invalidAs("42701", "column %.100q of table %q already exists", field.Name, t.Name)
		}
	}
	if len(added) == 0 {
		return nil
	}
	body := protocol.AlterTable{Named: protocol.Named{Name: t.Name}}
	body.Add.Schema = arrow.NewSchema(added, nil)
	if _, err := s.o.Tables.DDL.AlterForClient(ctx, body); err != nil {
		return err
	}
	warning.AddAll(ctx, a.added.warnings)
	return nil
}

// index is CREATE INDEX, which only warns. It would change no result, and pandas sends it between creating a table and filling it.
type index struct {
	table   tableName
	columns []name
}

func parseIndex(p *parser) (i index) {
	p.take("if", "not", "exists")
	if !p.is("on") {
		p.name()
	}
	p.expect("on")
	i.table = p.tableName()
	i.columns = p.names()
	p.end()
	if p.err != nil {
		p.err = unsupported("tables have no indexes besides their primary key")
	}
	return i
}

func (i index) run(ctx context.Context, s *Service, session Session) error {
	t, err := s.find(ctx, session, i.table)
	if err != nil {
		return err
	}
	if _, err := selectColumns(t.Newest().Schema.Fields(), i.columns); err != nil {
		return err
	}
	warning.Add(ctx, "no index was created on %q: tables have none besides their primary key", t.Name)
	return nil
}
