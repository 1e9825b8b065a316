package sqlwrite

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/job/rebuild"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// alteration is ALTER TABLE, which renames or replaces the table, changes its columns or its row TTL, or gives it a primary key.
type alteration struct {
	table    tableName
	ifExists bool
	newName  name
	// replacement is the table or view after REPLACE WITH.
	replacement tableName
	// kept names the settings after KEEP, which the replacement takes over.
	kept  []string
	added columnList
	// mayExist names the added columns that have IF NOT EXISTS.
	mayExist []string
	defaults []defaultChange
	options  tableOptions
	// skipped has the warnings for the actions that have no effect.
	skipped []string
}

type defaultChange struct {
	column name
	to     declaredDefault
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
		if p.take("keep", "(") {
			a.kept = list(p, ",", func() string { return strings.ToLower(p.name().text) })
			p.expect(")")
		}
		return a
	}
	list(p, ",", func() struct{} {
		a.parseAction(p)
		return struct{}{}
	})
	if a.options.hasOthers {
		p.fail(errAlteration)
	}
	if a.options.changesRowTTL() && (a.added.key != nil || a.added.unenforced != nil || a.added.unique != nil || a.changesColumns()) {
		p.fail(unsupported("change the row TTL in a statement of its own"))
	}
	if a.added.key != nil && a.changesColumns() {
		p.fail(unsupported("ADD PRIMARY KEY rebuilds the table, so change its columns in another statement"))
	}
	return a
}

func (a *alteration) changesColumns() bool { return a.added.columns != nil || a.defaults != nil }

var errAlteration = unsupported("ALTER TABLE can rename a table, add columns or a primary key, and set row_ttl; 'tidemark table alter' makes other changes")

func (a *alteration) parseAction(p *parser) {
	switch {
	case p.take("add"):
		p.take("column")
		if p.take("if", "not", "exists") {
			column := p.name()
			a.mayExist = append(a.mayExist, column.text)
			a.added.parseColumn(p, column)
		} else {
			a.added.parseItem(p)
		}
	case p.take("alter"):
		p.take("column")
		a.parseColumnAction(p, p.name())
	case p.comes("set", "("), p.comes("reset", "("):
		a.options.parse(p, strings.EqualFold(p.next(), "reset"))
	case p.take("owner", "to"):
		a.skip(p, noOwners)
	case p.take("drop", "constraint"):
		a.skip(p, "DROP CONSTRAINT has no effect: a table keeps its primary key, and has no other named constraints")
	case p.take("replica", "identity"), p.take("cluster", "on"), p.take("enable", "trigger"), p.take("disable", "trigger"):
		a.skip(p, noStorageOptions)
	case p.take("attach", "partition"):
		p.fail(unsupported("a partition stays a table of its own, so its rows are not in this one; pg_dump --load-via-partition-root puts them here"))
	default:
		p.fail(errAlteration)
	}
}

func (a *alteration) parseColumnAction(p *parser, column name) {
	switch {
	case p.take("set", "default"):
		a.defaults = append(a.defaults, defaultChange{column: column, to: p.declaredDefault()})
	case p.take("drop", "default"):
		a.defaults = append(a.defaults, defaultChange{column: column})
	case p.take("add") && p.takeIdentity():
		a.defaults = append(a.defaults, defaultChange{column: column, to: sequenceDefault})
	case p.take("set", "statistics"), p.take("set", "storage"), p.take("set", "compression"):
		a.skip(p, noStorageOptions)
	default:
		p.fail(errAlteration)
	}
}

func (a *alteration) skip(p *parser, text string) {
	a.skipped = append(a.skipped, text)
	p.skipExpression()
}

// onlyWarns reports whether none of the actions has an effect.
func (a alteration) onlyWarns() bool {
	keepsName := a.replacement == nil && a.newName.text == ""
	addsNoRule := a.added.key == nil && a.added.unenforced == nil && a.added.unique == nil
	return keepsName && addsNoRule && !a.changesColumns() && !a.options.changesRowTTL()
}

func (a alteration) check(ctx context.Context, s *Service, session Session) error {
	if a.replacement != nil || a.ifExists || a.onlyWarns() {
		return nil
	}
	_, err := s.find(ctx, session, a.table)
	return err
}

func (a alteration) run(ctx context.Context, s *Service, session Session) error {
	if a.replacement != nil {
		return a.replace(ctx, s, session)
	}
	warning.AddAll(ctx, a.skipped)
	if a.onlyWarns() {
		return nil // pg_dump also names sequences and views here
	}
	t, err := s.find(ctx, session, a.table)
	switch {
	case a.ifExists && isMissing(err):
		session.skip("relation %.100q does not exist", a.table.table().text)
		return nil
	case err != nil:
		return err
	case a.newName.text != "":
		return a.rename(ctx, s, t)
	case a.added.key != nil:
		return a.addKey(ctx, s, session, t)
	case a.options.changesRowTTL():
		return a.changeRowTTL(ctx, s, t)
	}
	return a.changeColumns(ctx, s, session, t)
}

func (a alteration) changeRowTTL(ctx context.Context, s *Service, t *tablecatalog.Table) error {
	options, err := a.options.applyTo(t.Options, t.Newest().Schema.Fields())
	if err != nil {
		return err
	}
	body := flightrpc.AlterTable{Name: t.Name}
	body.RowTTLMs = a.options.rowTTLMs
	if a.options.rowTTLColumn != nil {
		body.RowTTLColumn = &options.RowTTLColumn
	}
	_, err = s.o.Tables.DDL.AlterForClient(ctx, body)
	return err
}

func (a alteration) rename(ctx context.Context, s *Service, t *tablecatalog.Table) error {
	database, _ := protocol.SplitName(t.Name)
	to := s.newName(ctx, database, a.newName)
	if to == t.Name { // only the case changes
		to = database + "." + a.newName.text
	}
	_, err := s.o.Tables.DDL.RenameTable(ctx, flightrpc.RenameTable{Name: t.Name, To: to, TableID: uint64(t.ID)})
	return err
}

// replace takes the first name as CREATE TABLE does, since nothing need have it.
func (a alteration) replace(ctx context.Context, s *Service, session Session) error {
	database, _, err := s.resolveSchema(ctx, a.table.schemaForNew(session))
	if err != nil {
		return err
	}
	replacement, err := s.resolve(ctx, session, a.replacement)
	if err != nil {
		return err
	}
	replaced, err := s.resolve(ctx, session, a.table)
	if err != nil {
		return err
	}
	if auth.IsTemporary(replaced) || auth.IsTemporary(replacement) {
		return unsupported("REPLACE WITH does not apply to temporary tables")
	}
	return s.o.Relations.ReplaceRelation(ctx, s.newName(ctx, database, a.table.table()), replacement, a.kept)
}

// keepUnkeyed is the least that a rebuild allows. The old table has no row that the new one lacks.
const keepUnkeyed = 5 * time.Minute

func errHasKey(t *tablecatalog.Table) error {
	return invalidAs("42P16", "table %q has a primary key; 'tidemark table rebuild' changes it", t.Name)
}

func (a alteration) addKey(ctx context.Context, s *Service, session Session, t *tablecatalog.Table) error {
	if err := s.authorizeRebuild(ctx, t); err != nil {
		return err
	}
	if t.Keyed() {
		return errHasKey(t)
	}
	key, err := selectColumns(t.Newest().Schema.Fields(), a.added.key)
	if err != nil {
		return err
	}
	skipped, err := session.skipConstraints(slices.Concat(a.added.withKey(textsOf(a.added.key)).unenforced, unenforcedKey(key))...)
	if err != nil {
		return err
	}
	shape := protocol.Reshape{PrimaryKey: arrowcast.Names(arrow.NewSchema(key, nil))}
	err = s.afterOthers(ctx, t, "Table "+t.Name+" has all its rows, and no primary key from this statement", func(l *load) error {
		if l.target.Keyed() {
			return errHasKey(l.target)
		}
		return l.rebuild("ADD PRIMARY KEY", rebuild.Statement{Table: l.target, Shape: shape, KeepOld: keepUnkeyed})
	})
	if err != nil {
		return err
	}
	warnOf(ctx, t.Name, skipped)
	return nil
}

func (a alteration) changeColumns(ctx context.Context, s *Service, session Session, t *tablecatalog.Table) error {
	added, warnings, err := a.newColumns(session, t, s.o.Now().In(session.zone()))
	if err != nil {
		return err
	}
	body := flightrpc.AlterTable{Name: t.Name}
	if added != nil {
		body.Add.Schema = arrow.NewSchema(added, nil)
	}
	var marked []arrow.Field
	for _, change := range a.defaults {
		found, err := selectColumns(t.Newest().Schema.Fields(), []name{change.column})
		if err != nil {
			return err
		}
		column := found[0]
		d, err := change.to.resolve(column, session)
		if err != nil {
			return err
		}
		if d.IsUnsupported {
			warnings = append(warnings, withoutDefault.of(column.Name))
		}
		if arrowcast.DefaultOf(column) != d {
			marked = append(marked, arrowcast.WithDefault(column, d))
			body.Widen.Schema = arrow.NewSchema(marked, nil)
		}
	}
	if added != nil || marked != nil {
		if _, err := s.o.Tables.DDL.AlterForClient(ctx, body); err != nil {
			return err
		}
	}
	warnOf(ctx, t.Name, warnings)
	return nil
}

func (a alteration) newColumns(session Session, t *tablecatalog.Table, now time.Time) (fields []arrow.Field, warnings []string, err error) {
	missing := columnList{unenforced: a.added.withKey(t.Options.PrimaryKey).unenforced}
	for _, c := range a.added.columns {
		switch {
		case hasColumn(t.Newest().Schema.Fields(), c.name) && slices.Contains(a.mayExist, c.name):
			session.skip("column %.100q already exists", c.name)
		case hasColumn(t.Newest().Schema.Fields(), c.name):
			return nil, nil, invalidAs("42701", "column %.100q of table %q already exists", c.name, t.Name)
		case c.isComputed:
			return nil, nil, unsupported("the new column %.100q cannot be generated, since it is null in the rows that exist", c.name)
		default:
			missing.columns = append(missing.columns, c)
		}
	}
	fields, warnings, err = missing.fields(session)
	for i := 0; i < len(fields) && err == nil; i++ {
		fields[i], err = withOlderRows(fields[i], now)
	}
	return fields, warnings, err
}
