package capture

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/job/capture/pgsource"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// errRebuilding means that a table is written again once a rebuild has ended which is not the capture's.
var errRebuilding = errors.New("the table is being rebuilt")

// isRefusal reports whether the table service has refused something for good, rather than failed.
func isRefusal(err error) bool {
	if err == nil {
		return false
	}
	kind := tableservice.KindOf(err)
	return kind == tableservice.Invalid || kind == tableservice.Exists || kind == tableservice.Precondition
}

// aligner gives tables the shapes of their sources. It has no state, and changes only the table that it is given, so it may run for
// several at once while the session's goroutine waits.
type aligner struct {
	o        *Options
	def      *definition
	log      *slog.Logger
	progress *progress // for the ids under which targets write
}

// align creates, alters or rebuilds a table so that it has a shape, and binds the session to it. A table that cannot have it is stopped.
func (al *aligner) align(ctx context.Context, t *table, next *shape) error {
	t.isDirty = true
	stored, err := al.alignTable(ctx, t, next)
	switch {
	case errors.Is(err, errRebuilding), errors.Is(err, meta.ConfigConflict):
		t.repairAll(errRebuilding.Error())
		t.target = nil
		return nil
	case isRefusal(err):
		t.stopUntilNextCheck(al.log, tableservice.Message(err))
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
	isSame = isSame && t.Shape.Source.OID == next.Source.OID // a layout has the numbers of the source's columns
	if !isSame {
		t.target = &target{
			layout: newLayout(next, stored.Newest().Schema, al.def.SoftDeletes),
			tables: al.o.Tables, catalog: al.o.Catalog, table: stored, log: al.log, source: al.progress.Source, lease: al.progress.Lease,
		}
	}
	t.Shape = next
	t.Seen = nil
	t.TableID = stored.ID
	t.SchemaID = stored.Newest().ID
	return nil
}

// alignTable returns the table to write to. That is a staged one if the change would touch stored values.
func (al *aligner) alignTable(ctx context.Context, t *table, next *shape) (*tablecatalog.Table, error) {
	stored, err := al.o.Catalog.Table(t.Name)
	if errors.Is(err, tablecatalog.ErrNotFound) {
		return al.createTable(ctx, t, next)
	}
	if err != nil {
		return nil, err
	}
	if len(stored.Options.PartitionBy) > 0 || (stored.Keyed() && stored.Options.Merge != protocol.MergeLast) {
		return nil, invalid("a capture needs a table without partitions and without a merge rule; rebuild, rename or drop it")
	}
	if stored.Options.RowTTLMs > 0 {
		return nil, invalid("a captured table has every row of its source; remove its row TTL with 'tidemark table alter %s --row-ttl 0'", t.Name)
	}
	if stored.ID == t.TableID {
		t.Former = nil
	}
	have := t.live()
	isKnown := have.Shape != nil && !have.IsAltered && stored.ID == have.TableID && stored.Newest().ID == have.SchemaID
	renames := map[string]string{}
	if isKnown && have.Shape.Source.OID == next.Source.OID {
		renames = columnRenames(have.Shape, next)
	}
	alteration, err := alterationFor(stored.Newest().Schema, next.fields(al.def.SoftDeletes), have.Shape, renames)
	if err != nil {
		return nil, err
	}
	reshape := reshapeFor(stored, alteration, next)
	rebuilds := al.o.Rebuilds
	staged := rebuilds.Staged(stored.ID)
	added, goesOn := t.addedToStaged(staged, next, al.def.SoftDeletes)
	isAsPlanned := staged != nil && rebuilds.HasShape(stored.ID, reshape) && t.TableID != staged.ID
	if !goesOn && !isAsPlanned {
		if err := al.abandonRebuild(ctx, stored); err != nil {
			return nil, err
		}
		changesHashes := next.Source.IsMultiset() && len(alteration.Drop) > 0
		canAdd := addsOnlyNulls(alteration, have.Shape, next) || (isKnown && t.takesValuesInPlace())
		if hasKey(stored, next) && canAdd && !changesHashes {
			altered, err := al.alterColumns(ctx, stored, alteration)
			if err == nil && (!isKnown || t.Former != nil) {
				t.Former = nil
				t.repairAll("the table was rebuilt or altered")
			}
			if !isRefusal(err) {
				return altered, err
			}
		}
		if err := al.startRebuild(ctx, t.Name, reshape); err != nil {
			return nil, err
		}
	}
	t.Former = &binding{Shape: have.Shape, TableID: stored.ID, SchemaID: stored.Newest().ID, IsAltered: !isKnown}
	if !isKnown {
		t.refill = nil
	}
	return al.stagedTable(ctx, t, added)
}

// createTable starts the first copy. That needs no sweep, since the table has no other rows than those of the stream.
func (al *aligner) createTable(ctx context.Context, t *table, next *shape) (*tablecatalog.Table, error) {
	options := protocol.Options{Buckets: al.def.Buckets, Lake: al.def.Lake, PrimaryKey: namesOf(next.key()), BucketKey: next.bucketKey()}
	body := protocol.CreateTable{Name: t.Name, Schema: schemaOf(next.fields(al.def.SoftDeletes)), Options: options}
	if _, err := al.o.Tables.DDL.CreateTable(ctx, body); err != nil {
		return nil, err
	}
	t.Former = nil
	t.startCopy()
	return al.o.Catalog.Table(t.Name)
}

func schemaOf(fields []arrow.Field) protocol.Schema {
	if len(fields) == 0 {
		return protocol.Schema{}
	}
	return protocol.Schema{Schema: arrow.NewSchema(fields, nil)}
}

func hasKey(stored *tablecatalog.Table, next *shape) bool {
	if wanted := next.bucketKey(); wanted != nil && !slices.Equal(stored.Options.BucketKey, wanted) {
		return false
	}
	schema := stored.Newest().Schema
	return slices.EqualFunc(stored.Options.PrimaryKey, next.key(), func(name string, c pgsource.Column) bool {
		return name == c.Name && arrow.TypeEqual(schema.Field(schema.FieldIndices(name)[0]).Type, c.Type.Arrow())
	})
}

// addsOnlyNulls reports whether the stored rows have no value for the columns that an alteration adds. before may be nil.
func addsOnlyNulls(a protocol.Alteration, before, after *shape) bool {
	if a.Add.Schema == nil {
		return true
	}
	isSameTable := before != nil && before.Source.OID == after.Source.OID
	return !slices.ContainsFunc(after.columns(), func(c pgsource.Column) bool {
		return a.Add.HasField(c.Name) && (!isSameTable || !hasOnlyNulls(before, after, c))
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

// alterColumns makes one version of the schema, or none. The table service refuses what would change a stored value.
func (al *aligner) alterColumns(ctx context.Context, stored *tablecatalog.Table, a protocol.Alteration) (*tablecatalog.Table, error) {
	if len(a.Drop)+len(a.Rename) == 0 && a.Widen.Schema == nil && a.Add.Schema == nil {
		return stored, nil
	}
	if _, err := al.o.Tables.DDL.AlterTable(ctx, flightrpc.AlterTable{Name: stored.Name, Alteration: a}); err != nil {
		return nil, err
	}
	return al.o.Catalog.ByID(stored.ID)
}
