package laketable

import (
	"slices"

	"github.com/apache/iceberg-go"

	"github.com/tidemark-io/tidemark/internal/lake/laketypes"
)

// layout is a table's newest schema and its partitioning in Iceberg's terms.
type layout struct {
	schema     *iceberg.Schema
	spec       iceberg.PartitionSpec
	partitions []iceberg.NestedField // of the partition values
}

func newLayout(def Definition) (layout, error) {
	mapping, err := laketypes.New(def.newest())
	if err != nil {
		return layout{}, err
	}
	fields := mapping.Iceberg()
	l := layout{schema: iceberg.NewSchemaWithIdentifiers(int(def.newest().ID), identifiers(def, fields), fields...)}
	if l.spec, err = partitionSpec(def); err != nil {
		return layout{}, err
	}
	l.partitions = l.spec.PartitionType(l.schema).FieldList
	return l, nil
}

// identifiers returns the ids of the primary key, if its columns are required and engines see them as they are.
func identifiers(def Definition, fields []iceberg.NestedField) []int {
	ids := []int{}
	for _, name := range def.PrimaryKey {
		at := slices.IndexFunc(fields, func(f iceberg.NestedField) bool { return f.Name == name })
		if at < 0 || !fields[at].Required || fields[at].Doc != "" {
			return []int{}
		}
		ids = append(ids, fields[at].ID)
	}
	return ids
}
