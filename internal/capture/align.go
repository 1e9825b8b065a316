package capture

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/capture/pgsource"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// errRebuilding means that a table gets another key, and is written again after that.
var errRebuilding = errors.New("the table is being rebuilt for its new key")

// isRefusal reports whether the table service has refused something for good, rather than failed.
func isRefusal(err error) bool {
	if err == nil {
		return false
	}
	kind := tableservice.KindOf(err)
	return kind == tableservice.Invalid || kind == tableservice.Exists || kind == tableservice.Precondition
}

// align creates or alters a table so that it has a shape, and binds the session to it. A table that cannot have it is stopped.
// It changes only t, so it may run for several tables at once.
func (s *session) align(ctx context.Context, t *table, next *shape) error {
	t.isDirty = true
	stored, err := s.alignTable(ctx, t, next)
	switch {
	case errors.Is(err, errRebuilding):
		t.repairAll(err.Error())
		t.target = nil
		return nil
	case isRefusal(err):
		s.stopUntilNextCheck(t, tableservice.Message(err))
		return nil
	case err != nil:
		return fmt.Errorf("table %q: %w", t.Name, err)
	}
	if t.Repair != nil && len(t.Repair.Passes) > 0 {
		isGone := func(p pass) bool {
			return p.Partition != 0 && !slices.ContainsFunc(next.Source.Partitions, func(other pgsource.Partition) bool { return other.OID == p.Partition })
		}
		t.Repair.Passes = append(t.Repair.Passes[:1], slices.DeleteFunc(t.Repair.Passes[1:], isGone)...)
	}
	isSame := t.target != nil && t.TableID == stored.ID && t.SchemaID == stored.Newest().ID
	if !isSame {
		t.target = &target{
			layout: newLayout(next, stored.Newest().Schema, s.def.SoftDeletes),
			tables: s.o.Tables, table: stored, log: s.log, source: s.progress.Source, lease: s.progress.Lease,
		}
	}
	t.Shape = next
	t.TableID = stored.ID
	t.SchemaID = stored.Newest().ID
	return nil
}

func (s *session) alignTable(ctx context.Context, t *table, next *shape) (*tablecatalog.Table, error) {
	stored, err := s.o.Catalog.Table(t.Name)
	if errors.Is(err, tablecatalog.ErrNotFound) {
		return s.createTable(ctx, t, next, protocol.Options{Buckets: s.def.Buckets, Lake: s.def.Lake})
	}
	if err != nil {
		return nil, err
	}
	if len(stored.Options.PartitionBy) > 0 || (stored.Keyed() && stored.Options.Merge != protocol.MergeLast) {
		return nil, invalid("a capture needs a table without partitions and without a merge rule; rebuild, rename or drop it")
	}
	isKnown := t.Shape != nil && stored.ID == t.TableID && stored.Newest().ID == t.SchemaID
	if !isKnown {
		t.repairAll("the table was rebuilt or altered")
	}
	if !hasKey(stored, next) {
		return s.changeKey(ctx, t, stored, next)
	}
	renames := map[string]string{}
	if isKnown && t.Shape.Source.OID == next.Source.OID {
		renames = columnRenames(t.Shape, next)
	}
	alteration, err := alterationFor(stored.Newest().Schema, next.fields(s.def.SoftDeletes), t.Shape, renames)
	if err != nil {
		return nil, err
	}
	return s.alterColumns(ctx, t, stored, alteration)
}

// createTable starts the first copy. That needs no sweep, since the table has no other rows than those of the stream.
func (s *session) createTable(ctx context.Context, t *table, next *shape, options protocol.Options) (*tablecatalog.Table, error) {
	options.PrimaryKey = namesOf(next.key())
	body := protocol.CreateTable{Named: protocol.Named{Name: t.Name}, Schema: schemaOf(next.fields(s.def.SoftDeletes)), Options: options}
	if _, err := s.o.Tables.CreateTable(ctx, body); err != nil {
		return nil, err
	}
	t.dropSuspended()
	t.setRepair(&repair{Kind: copying, Passes: []pass{{}}})
	return s.o.Catalog.Table(t.Name)
}

func schemaOf(fields []arrow.Field) protocol.Schema {
	if len(fields) == 0 {
		return protocol.Schema{}
	}
	return protocol.Schema{Schema: arrow.NewSchema(fields, nil)}
}

func hasKey(stored *tablecatalog.Table, next *shape) bool {
	schema := stored.Newest().Schema
	return slices.EqualFunc(stored.Options.PrimaryKey, next.key(), func(name string, c pgsource.Column) bool {
		return name == c.Name && arrow.TypeEqual(schema.Field(schema.FieldIndices(name)[0]).Type, c.Type.Arrow())
	})
}

// changeKey rebuilds the table if the key's columns only have other names or types, so that it can be read meanwhile. Otherwise,
// or if that fails, the table is set aside under another name, and a new one is copied.
func (s *session) changeKey(ctx context.Context, t *table, stored *tablecatalog.Table, next *shape) (*tablecatalog.Table, error) {
	if stored.Lifecycle.Phase.IsRebuilding() {
		return nil, errRebuilding
	}
	hasSameColumns := t.Shape != nil && t.Shape.Source.OID == next.Source.OID && slices.Equal(t.Shape.Source.Key, next.Source.Key) &&
		len(stored.Options.PrimaryKey) == len(next.Source.Key)
	if hasSameColumns && t.Rebuilt != stored.ID {
		t.Rebuilt = stored.ID
		body := protocol.RebuildTable{Named: protocol.Named{Name: t.Name}, Reshape: protocol.Reshape{Rename: map[string]string{}}}
		var types []arrow.Field
		for i, c := range next.key() {
			if name := stored.Options.PrimaryKey[i]; name != c.Name {
				body.Rename[name] = c.Name
			}
			types = append(types, arrow.Field{Name: c.Name, Type: c.Type.Arrow()})
		}
		body.Types = schemaOf(types)
		_, err := s.o.Rebuilds.Start(ctx, body)
		if err == nil {
			return nil, errRebuilding
		}
		if !isRefusal(err) {
			return nil, err
		}
	}
	t.repairAll("its key has changed")
	aside := fmt.Sprintf("%s__old_%d", t.Name, stored.ID)
	if _, err := s.o.Tables.RenameTable(ctx, protocol.RenameTable{Named: protocol.Named{Name: t.Name}, To: aside, TableID: uint64(stored.ID)}); err != nil {
		return nil, err
	}
	s.log.Warn("a captured table has another key; its former rows are set aside", "table", t.Name, "as", aside)
	o := stored.Options
	return s.createTable(ctx, t, next, protocol.Options{
		Buckets: o.Buckets, RetentionMs: o.RetentionMs, RetentionBytes: o.RetentionBytes, Compression: o.Compression, Lake: o.Lake,
		LakeFreshnessMs: o.LakeFreshnessMs, LakeHistoryMs: o.LakeHistoryMs, LakeStaleReads: o.LakeStaleReads, LakePortableTypes: o.LakePortableTypes,
	})
}

// columnRenames maps the names of the columns that stay, to their new ones. Those that do not stay are mapped to "".
func columnRenames(before, after *shape) map[string]string {
	renames := map[string]string{}
	for _, old := range before.columns() {
		c, _ := after.column(old.Number)
		renames[old.Name] = c.Name
	}
	return renames
}

// alterationFor returns what makes a schema have some fields. Columns that renames lacks go by their names. One that was never
// captured is not dropped, since it has someone else's data. before may be nil.
func alterationFor(schema *arrow.Schema, wanted []arrow.Field, before *shape, renames map[string]string) (a protocol.Alteration, err error) {
	var widen []arrow.Field
	add := slices.Clone(wanted)
	for _, f := range schema.Fields() {
		name, isFollowed := renames[f.Name]
		if !isFollowed {
			name = f.Name
		}
		at := slices.IndexFunc(add, func(other arrow.Field) bool { return other.Name == name })
		if at < 0 {
			if before == nil || !slices.Contains(namesOf(before.columns()), f.Name) {
				return a, invalid("the table has the column %s, which its source lacks; drop that with 'tidemark table alter'", f.Name)
			}
			a.Drop = append(a.Drop, f.Name)
			continue
		}
		if name != f.Name {
			if a.Rename == nil {
				a.Rename = map[string]string{}
			}
			a.Rename[f.Name] = name
		}
		if !arrow.TypeEqual(f.Type, add[at].Type) || (add[at].Nullable && !f.Nullable) {
			widen = append(widen, add[at])
		}
		add = slices.Delete(add, at, at+1)
	}
	a.Widen = schemaOf(widen)
	a.Add = schemaOf(add)
	return a, nil
}

// alterColumns widens the columns that can be, so that they keep their values until the repair. Others are dropped and added again.
func (s *session) alterColumns(ctx context.Context, t *table, stored *tablecatalog.Table, a protocol.Alteration) (*tablecatalog.Table, error) {
	if len(a.Drop)+len(a.Rename) == 0 && a.Widen.Schema == nil && a.Add.Schema == nil {
		return stored, nil
	}
	alter := func(a protocol.Alteration) error {
		_, err := s.o.Tables.AlterTable(ctx, protocol.AlterTable{Named: protocol.Named{Name: t.Name}, Alteration: a})
		return err
	}
	if len(a.Drop)+len(a.Rename) > 0 || a.Add.Schema != nil {
		if err := alter(protocol.Alteration{Drop: a.Drop, Rename: a.Rename, Add: a.Add}); err != nil {
			return nil, err
		}
	}
	if a.Widen.Schema == nil {
		return s.o.Catalog.ByID(stored.ID)
	}
	for _, f := range a.Widen.Fields() {
		column := schemaOf([]arrow.Field{f})
		err := alter(protocol.Alteration{Widen: column})
		if isRefusal(err) {
			err = alter(protocol.Alteration{Drop: []string{f.Name}, Add: column})
		}
		if err != nil {
			return nil, err
		}
	}
	return s.o.Catalog.ByID(stored.ID)
}
