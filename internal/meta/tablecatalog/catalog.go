// Package tablecatalog keeps databases, tables and their schemas in the metadata log.
//
// A table is a [meta.Table] named "database.table" whose options are a JSON document with "v":1. Five kinds of
// key-value pairs complete it:
//
//	tables/databases/NAME   a database, which also exists while it has a table
//	tables/options/ID       the document that replaces a table's options once they were altered
//	tables/plain-views/NAME a [PlainView]
//	tables/loads/NAME       the [Load] that has staged its rows in that table
//	tables/last-load/ID     the name of the staged table of the last load into a table
package tablecatalog

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Errors to match with [errors.Is]. A command that the metadata log rejects is a [*meta.Rejection].
var (
	ErrNotFound = errors.New("does not exist")
	ErrExists   = errors.New("already exists")
	ErrInvalid  = errors.New("invalid argument")
)

func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrInvalid, fmt.Sprintf(format, args...))
}

const databasePrefix, optionsPrefix = "tables/databases/", "tables/options/"

var namePattern = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[A-Za-z0-9_-]{1,120}$`) })

// Catalog is safe for concurrent use. Changes are durable and visible on this node when they return.
type Catalog struct {
	log             *meta.Log
	prepare         func(context.Context) error
	lakeCheck       LakeCheck
	lakeRenumbering LakeRenumbering
	announce        func()                     // nil outside a cluster
	announced       atomic.Pointer[meta.State] // see AnnounceChanges

	mu     sync.Mutex
	tables map[meta.TableID]*Table
	// plainViews is replaced, never changed.
	plainViews     map[string]*PlainView
	plainViewsAsOf *meta.State
}

// Options configure [New]. Each may be nil.
type Options struct {
	// Prepare runs before a table is created.
	Prepare func(context.Context) error
	// CheckLake refuses the changes that a table's lake cannot follow.
	CheckLake LakeCheck
	// RenumberLake finds the fields that the catalog records with each schema.
	RenumberLake LakeRenumbering
	// Announce is called before a change of a table returns. It returns once no other node answers reads without the metadata that
	// this one has.
	Announce func()
}

// New returns the catalog of a metadata log.
func New(log *meta.Log, o Options) *Catalog {
	if o.Prepare == nil {
		o.Prepare = func(context.Context) error { return nil }
	}
	return &Catalog{
		log: log, prepare: o.Prepare, lakeCheck: o.CheckLake, lakeRenumbering: o.RenumberLake, announce: o.Announce,
		tables: map[meta.TableID]*Table{}, plainViews: map[string]*PlainView{}, plainViewsAsOf: meta.Empty(),
	}
}

// IsTopic reports whether a table name is in the database of Kafka topics.
func IsTopic(name string) bool { return strings.HasPrefix(name, protocol.KafkaDatabase+".") }

func checkName(kind, name string) error {
	if !namePattern().MatchString(name) {
		return invalid("a %s name has 1 to 120 ASCII letters, digits, _ and -, unlike %.200q", kind, name)
	}
	return nil
}

// CheckName returns an [ErrInvalid] unless a table may have the name.
func CheckName(name string) error {
	if IsTopic(name) {
		return errTopic
	}
	database, table := protocol.SplitName(name)
	return errors.Join(checkName("database", database), checkName("table", table))
}

// Databases returns the names of all databases in order.
func (c *Catalog) Databases() []string {
	names := append(c.DatabasesWithPrefix(c.log.View(), ""), protocol.DefaultDatabase, protocol.KafkaDatabase)
	slices.Sort(names)
	return slices.Compact(names)
}

// DatabasesWithPrefix returns in order the names of some databases that were created, or have a table, in a state of the metadata.
func (*Catalog) DatabasesWithPrefix(view *meta.State, prefix string) (names []string) {
	for key := range view.List(databasePrefix + prefix) {
		names = append(names, strings.TrimPrefix(key, databasePrefix))
	}
	for t := range view.TablesWithPrefix(prefix) {
		if database, _ := protocol.SplitName(t.Name); len(names) == 0 || database != names[len(names)-1] {
			names = append(names, database)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// CheckDatabase returns an [ErrNotFound] unless the database exists.
func (c *Catalog) CheckDatabase(name string) error {
	view := c.log.View()
	_, created := view.Get(databasePrefix + name)
	if created || name == protocol.DefaultDatabase || name == protocol.KafkaDatabase {
		return nil
	}
	for t := range view.TablesWithPrefix(name + ".") {
		if database, _ := protocol.SplitName(t.Name); database == name {
			return nil
		}
	}
	return fmt.Errorf("database %.200q %w", name, ErrNotFound)
}

// CreateDatabase creates an empty database.
func (c *Catalog) CreateDatabase(ctx context.Context, name string) error {
	if err := checkName("database", name); err != nil {
		return err
	}
	if c.CheckDatabase(name) == nil {
		return fmt.Errorf("database %q %w", name, ErrExists)
	}
	_, err := c.log.Do(ctx, meta.PutKvIfAbsent{Key: databasePrefix + name, Value: []byte(`{"v":1}`)})
	return err
}

// DropDatabase removes a database without tables.
func (c *Catalog) DropDatabase(ctx context.Context, name string) error {
	switch err := c.CheckDatabase(name); {
	case err != nil:
		return err
	case name == protocol.DefaultDatabase || name == protocol.KafkaDatabase:
		return invalid("database %q cannot be dropped", name)
	case len(c.Names(name)) > 0 || len(c.PlainViewNames(name)) > 0:
		return invalid("database %q is not empty", name)
	}
	_, err := c.log.Do(ctx, meta.DeleteKv{Key: databasePrefix + name})
	return err
}

// Names returns the full names of a database's tables in order, or those of all databases for "". Topics are left out.
func (c *Catalog) Names(database string) (names []string) {
	if database != "" {
		database += "."
	}
	for t := range c.log.View().TablesWithPrefix(database) {
		if !IsTopic(t.Name) {
			names = append(names, t.Name)
		}
	}
	return names
}

// Namesakes returns in order the full names of the tables, in any database and any case, that have one of some names in lower case.
func (c *Catalog) Namesakes(lowerCase ...string) (names []string) {
	isWanted := make(map[string]bool, len(lowerCase))
	for _, name := range lowerCase {
		isWanted[name] = true
	}
	for t := range c.log.View().Tables() { // 10,000 take some milliseconds if they are not in the processor's cache
		if _, name := protocol.SplitName(t.Name); isWanted[strings.ToLower(name)] && !IsTopic(t.Name) {
			names = append(names, t.Name)
		}
	}
	slices.Sort(names)
	return names
}

// CheckCreate returns the schema and options that [Catalog.Create] would give a table, or its error unless that is [ErrExists].
func (c *Catalog) CheckCreate(name string, schema *arrow.Schema, options protocol.Options) (*arrow.Schema, protocol.Options, error) {
	_, proposed, err := c.planCreate(name, schema, options)
	if err != nil {
		return nil, options, err
	}
	return proposed.Newest().Schema, proposed.Options, nil
}

func (c *Catalog) planCreate(name string, schema *arrow.Schema, options protocol.Options) (command meta.CreateTable, proposed *Table, err error) {
	if err := CheckName(name); err != nil {
		return command, nil, err
	}
	if err := c.checkNoPlainView(name); err != nil {
		return command, nil, err
	}
	if schema == nil {
		return command, nil, invalid("a table needs a schema")
	}
	schema = arrowcast.WithRenumbering(arrowcast.PlainSchema(schema), nil)
	options, err = resolveOptions(options, schema)
	if err != nil {
		return command, nil, err
	}
	if err := c.CheckLevel(options); err != nil {
		return command, nil, err
	}
	if err := c.checkDefaultsLevel(schema); err != nil {
		return command, nil, err
	}
	fields, err := checkedDefaults(schema.Fields())
	if err != nil {
		return command, nil, err
	}
	ids := make([]int32, len(fields))
	for i, f := range fields {
		ids[i], fields[i].Nullable = int32(i), f.Nullable && !slices.Contains(options.PrimaryKey, f.Name)
	}
	command = meta.CreateTable{Name: protocol.FullName(name), Partitioned: len(options.PartitionBy) > 0, Buckets: uint32(options.Buckets)}
	if len(options.PrimaryKey) > 0 {
		command.Kind = meta.PrimaryKeyTable
	}
	if command.Schema, err = encodeSchema(fields, ids, schema.Metadata()); err != nil {
		return command, nil, err
	}
	command.Options = encodeOptions(options, Lifecycle{})
	proposed = proposedTable(arrow.NewSchema(fields, nil), command.Schema, options)
	if command.Schema, err = c.renumberFirst(command.Schema, proposed); err != nil {
		return command, nil, err
	}
	return command, proposed, c.checkLake(nil, proposed)
}

// Create creates a table, and its database if needed.
func (c *Catalog) Create(ctx context.Context, name string, schema *arrow.Schema, options protocol.Options) (*Table, error) {
	command, _, err := c.planCreate(name, schema, options)
	if err != nil {
		return nil, err
	}
	return c.create(ctx, command)
}

// CreateUnfinished creates a table that has the rights of the name owner, until a [Change] gives it that name.
func (c *Catalog) CreateUnfinished(ctx context.Context, name, owner string, schema *arrow.Schema, options protocol.Options) (*Table, error) {
	command, proposed, err := c.planCreate(name, schema, options)
	if err != nil {
		return nil, err
	}
	if err := c.checkNoPlainView(owner); err != nil {
		return nil, err
	}
	command.Options = encodeOptions(proposed.Options, Lifecycle{Owner: owner})
	return c.create(ctx, command)
}

func (c *Catalog) create(ctx context.Context, command meta.CreateTable) (*Table, error) {
	database, _ := protocol.SplitName(command.Name)
	if err := c.prepare(ctx); err != nil {
		return nil, err
	}
	if err := c.CreateDatabase(ctx, database); err != nil && !errors.Is(err, ErrExists) {
		return nil, err
	}
	result, err := c.log.Do(ctx, command)
	if errors.Is(err, meta.TableExists) {
		return nil, fmt.Errorf("table %q %w", command.Name, ErrExists)
	}
	if err != nil {
		return nil, err
	}
	return c.ByID(meta.TableID(result.ID))
}

// Drop removes a table and those that it owns. Their buckets are destroyed in the background.
// It plans again if an owned table has gone meanwhile, as that of a load does when it ends.
func (c *Catalog) Drop(ctx context.Context, t *Table) error {
	for {
		var change Change
		change.Command.ExpectKeys = []meta.ExpectedKey{{Key: optionsKey(t.ID), Version: t.optionsVersion}} // it owns no others by then
		if err := c.endLoad(&change, t); err != nil {
			return err
		}
		for _, dropped := range append(c.Owned(t), t) {
			change.Drop(dropped)
		}
		err := c.Commit(ctx, &change)
		if _, exists := c.log.View().TableByID(t.ID); !exists || !errors.Is(err, meta.TableNotExist) {
			return err
		}
	}
}
