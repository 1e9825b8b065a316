package laketable

import (
	"bytes"
	"encoding/json"
	"slices"

	"github.com/apache/iceberg-go"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketypes"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
)

// layout is a version of a table's schema and its partitioning in Iceberg's terms.
type layout struct {
	schema     *iceberg.Schema
	spec       iceberg.PartitionSpec
	partitions []iceberg.NestedField // of the partition values
	mapping    *laketypes.Mapping
}

func (t *Table) newLayout(def Definition, version arrowcast.Version) (layout, error) {
	spec, err := t.spec(def)
	if err != nil {
		return layout{}, err
	}
	partitionFields := map[string]int32{}
	for _, f := range spec.Fields() {
		partitionFields[f.Name] = 0
		if f.Transform.Equals(iceberg.IdentityTransform{}) {
			partitionFields[f.Name] = int32(f.SourceID())
		}
	}
	mapping, err := laketypes.NewPartitioned(version, partitionFields)
	if err != nil {
		return layout{}, err
	}
	fields := mapping.Iceberg()
	schema := iceberg.NewSchemaWithIdentifiers(int(version.ID), identifiers(def, fields), fields...)
	return layout{schema: schema, spec: spec, partitions: spec.PartitionType(schema).FieldList, mapping: mapping}, nil
}

// spec returns the partition spec. Once it is stored it never changes, since manifests and other catalogs have it under its id.
func (t *Table) spec(def Definition) (iceberg.PartitionSpec, error) {
	if len(t.metadata.Specs) > 0 {
		return t.metadata.Specs[0], nil
	}
	return partitionSpec(def)
}

// identifiers returns the ids of the primary key, if its columns are required and engines see them as they are.
func identifiers(def Definition, fields []iceberg.NestedField) []int {
	key, err := def.newest().Select(def.PrimaryKey)
	if err != nil || !def.keyed() {
		return []int{}
	}
	var ids []int
	for _, id := range key.Fields {
		at := slices.IndexFunc(fields, func(f iceberg.NestedField) bool { return f.ID == int(id) })
		if at < 0 || !fields[at].Required || fields[at].Doc != "" {
			return []int{}
		}
		ids = append(ids, int(id))
	}
	return ids
}

// reviseSchemas gives the stored schemas the names that engines accept, and reports whether that changes any. Engines load all
// schemas of a table, so one name that they refuse in any of them makes the table unreadable.
func (c *commit) reviseSchemas(def Definition) (changed bool, err error) {
	schemas := slices.Clone(c.next.metadata.Schemas)
	for i, text := range schemas {
		var stored struct {
			ID int16 `json:"schema-id"`
		}
		if err := json.Unmarshal(text, &stored); err != nil {
			return false, err
		}
		version, err := def.version(stored.ID)
		if err != nil {
			return false, err
		}
		l, err := c.base.newLayout(def, version)
		if err != nil {
			return false, err
		}
		schemas[i], err = json.Marshal(l.schema)
		if err != nil {
			return false, err
		}
		if l.mapping.RenamesInFiles() {
			c.next.metadata.rewriteBelow = c.next.version
		}
		changed = changed || !bytes.Equal(schemas[i], text)
	}
	c.next.metadata.Schemas = schemas
	return changed, nil
}
