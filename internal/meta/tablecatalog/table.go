package tablecatalog

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/tableschema"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

var errTopic = invalid("the database %q holds topics: change and write them with a Kafka client", protocol.KafkaDatabase)

// Table is a decoded table as of one state of the metadata. It is shared and must not be changed.
type Table struct {
	*meta.Table
	// Options has the defaults filled in.
	Options   protocol.Options
	Lifecycle Lifecycle
	// Versions is indexed by schema id.
	Versions []arrowcast.Version

	optionsVersion uint64
	fieldIDs       tableschema.FieldIDs // of the newest version
	lastColumnID   int32                // the highest in the stored schemas, whose ids are not those of Versions
}

// Newest returns the current version of the schema.
func (t *Table) Newest() arrowcast.Version { return t.Versions[len(t.Versions)-1] }

// Version returns a version of the schema, or an [ErrNotFound].
func (t *Table) Version(id int16) (arrowcast.Version, error) {
	if id < 0 || int(id) >= len(t.Versions) {
		return arrowcast.Version{}, fmt.Errorf("schema %d of table %q %w", id, t.Name, ErrNotFound)
	}
	return t.Versions[id], nil
}

// Revision changes with the table's name, options and partitions, and does not return to an earlier value when they do.
func (t *Table) Revision() string {
	var partitions []meta.PartitionID
	var next meta.PartitionID
	for p := range t.Partitions() {
		partitions = append(partitions, p.ID)
		next = max(next, p.ID+1)
	}
	for t.PartitionDropped(next) {
		next++
	}
	return fmt.Sprint(t.optionsVersion, partitions, next)
}

// Keyed reports whether the table has a primary key.
func (t *Table) Keyed() bool { return t.Kind == meta.PrimaryKeyTable }

// UpsertsCommute reports whether the upserts of a key give the same row in any order.
func (t *Table) UpsertsCommute() bool {
	options := t.Options
	isReplaced := func(f arrow.Field) bool {
		return !slices.Contains(options.PrimaryKey, f.Name) && options.Aggregates[f.Name] == ""
	}
	return options.VersionColumn != "" || (len(options.Aggregates) > 0 && !slices.ContainsFunc(t.Newest().Schema.Fields(), isReplaced))
}

// FindPartition returns the partition with a key. The empty key is all of a table without partitions.
func (t *Table) FindPartition(key string) (meta.PartitionID, bool) {
	if p, ok := t.PartitionOf(key); ok {
		return p.ID, true
	}
	return meta.NoPartition, !t.Partitioned && key == ""
}

// Table returns the table with a name. The tables that store object topics are refused.
func (c *Catalog) Table(name string) (*Table, error) {
	if IsTopic(name) {
		return nil, errTopic
	}
	t, err := c.byName(protocol.FullName(name))
	if errors.Is(err, ErrNotFound) && c.PlainViews()[protocol.FullName(name)] != nil {
		return nil, fmt.Errorf("table %q %w; that is a plain view, which only SQL can read or drop", protocol.FullName(name), ErrNotFound)
	}
	return t, err
}

// byName resolves a full name and loads its table from one state of the metadata. With two states, a rename or a
// rebuild between them would return a table that no longer has the name.
func (c *Catalog) byName(name string) (*Table, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	view := c.log.View()
	stored, ok := view.Table(name)
	if !ok {
		return nil, fmt.Errorf("table %.300q %w", name, ErrNotFound)
	}
	return c.load(view, stored.ID)
}

// ByID returns the table with an id, also one that stores an object topic.
func (c *Catalog) ByID(id meta.TableID) (*Table, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.load(c.log.View(), id)
}

// AsOf returns the table with an id as it was in a state of the metadata. A listing needs it: with [Catalog.ByID], a
// swap during the listing would show a name twice or not at all.
func (c *Catalog) AsOf(view *meta.State, id meta.TableID) (*Table, error) {
	stored, _ := view.TableByID(id)
	altered, _ := view.Get(optionsKey(id))
	current, err := c.ByID(id)
	if err == nil && current.Table == stored && current.optionsVersion == altered.Version {
		return current, nil
	}
	return Decode(view, id)
}

// load returns a table from the cache, or decodes it. The caller holds mu and took the view under it, so that the
// cache is never newer than the view.
func (c *Catalog) load(view *meta.State, id meta.TableID) (*Table, error) {
	stored, ok := view.TableByID(id)
	if !ok {
		return nil, fmt.Errorf("table %d %w", id, ErrNotFound)
	}
	altered, _ := view.Get(optionsKey(id))
	t := &Table{Table: stored, optionsVersion: altered.Version}
	if cached := c.tables[id]; cached != nil {
		if cached.Table == stored && cached.optionsVersion == altered.Version {
			return cached, nil
		}
		t.Versions, t.fieldIDs, t.lastColumnID = slices.Clip(cached.Versions), cached.fieldIDs, cached.lastColumnID
	}
	if err := t.decode(altered.Value); err != nil {
		return nil, fmt.Errorf("table %q: %w", t.Name, err)
	}
	c.tables[id] = t
	if len(c.tables) > 2*view.TableCount() {
		maps.DeleteFunc(c.tables, func(id meta.TableID, _ *Table) bool {
			_, exists := view.TableByID(id)
			return !exists
		})
	}
	return t, nil
}

// Decode returns the table with an id as of a state of the metadata, for tools that have no [Catalog].
func Decode(view *meta.State, id meta.TableID) (*Table, error) {
	stored, ok := view.TableByID(id)
	if !ok {
		return nil, fmt.Errorf("table %d %w", id, ErrNotFound)
	}
	altered, _ := view.Get(optionsKey(id))
	t := &Table{Table: stored, optionsVersion: altered.Version}
	if err := t.decode(altered.Value); err != nil {
		return nil, fmt.Errorf("table %q: %w", t.Name, err)
	}
	return t, nil
}

func (t *Table) decode(options []byte) error {
	if options == nil {
		options = t.Table.Options
	}
	var rowTTLSchema int16
	if !IsTopic(t.Name) {
		stored, err := decodeOptions(options)
		if err != nil {
			return err
		}
		rowTTLSchema = stored.RowTTLSchema
		t.Options = stored.Options
		t.Lifecycle = stored.Lifecycle
	}
	t.Options.Buckets = t.Buckets
	for id := len(t.Versions); id <= int(t.NewestSchema()); id++ {
		message, _ := t.Schema(int16(id))
		schema, err := arrowbatch.DecodeSchema(message)
		if err != nil {
			return err
		}
		columns, _ := t.Columns(int16(id))
		for _, column := range columns {
			t.lastColumnID = max(t.lastColumnID, column.ID)
		}
		t.fieldIDs = t.fieldIDs.Next(tableschema.Schema{Columns: columns})
		version := arrowcast.Version{ID: int16(id), Schema: arrowcast.PlainSchema(schema), Fields: t.fieldIDs.Columns, Nested: t.fieldIDs.Nested}
		if id > 0 {
			version = version.After(t.Newest())
		} else {
			version = version.AsFirst()
		}
		t.Versions = append(t.Versions, version)
	}
	t.followRowTTLColumn(rowTTLSchema)
	return nil
}

// encodeSchema returns the stored form of a schema, in which each column has its field id.
func encodeSchema(fields []arrow.Field, ids []int32, metadata arrow.Metadata) ([]byte, error) {
	fields = slices.Clone(fields)
	for i, f := range fields {
		fields[i] = arrowcast.WithMetadata(f, tableschema.FieldIDKey, strconv.Itoa(int(ids[i])))
	}
	message := arrowbatch.EncodeSchema(arrow.NewSchema(fields, &metadata))
	if len(message) > tableschema.MaxBytes { // pandas describes every column once more in the metadata
		message = arrowbatch.EncodeSchema(arrow.NewSchema(fields, nil))
	}
	if _, err := tableschema.Decode(message); err != nil {
		return nil, invalid("%v", err)
	}
	return message, nil
}
