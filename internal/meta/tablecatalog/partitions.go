package tablecatalog

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/meta"
)

func checkPartitioning(schema *arrow.Schema, partitionBy []string) error {
	var names []string
	for _, text := range partitionBy {
		field := routing.ParsePartitionField(text, schema)
		if columns, _ := schema.FieldsByName(text); len(columns) > 0 && columns[0].Type.ID() == arrow.TIMESTAMP {
			return invalid("column %q of type %s cannot be used for partitioning; use hour(%[1]s), day(%[1]s) or month(%[1]s)", text, columns[0].Type)
		}
		use := "partitioning"
		if field.Period != "" {
			use += " by " + field.Period
		}
		if err := checkColumns(schema, use, field.Accepts, field.Column); err != nil {
			return err
		}
		if slices.Contains(names, field.Name()) {
			return invalid("column %q is named twice for partitioning", field.Name())
		}
		names = append(names, field.Name())
	}
	return nil
}

// PartitionColumns returns the columns whose values pick a row's partition.
func (t *Table) PartitionColumns() []string {
	return routing.PartitionColumns(t.Options.PartitionBy, t.Versions[0].Schema)
}

// PartitionsLeft returns how many more partitions a table can get.
func (c *Catalog) PartitionsLeft(t *Table) int {
	return max((routing.MaxPartitions-1)/int(t.Buckets)+1-t.PartitionCount(), 0)
}

// Warnings returns what readiness should report: the tables that will soon get no more partitions. Anybody may read it, so it has no names.
func (c *Catalog) Warnings() (warnings []string) {
	limit := routing.MaxPartitions
	for t := range c.log.View().Tables() {
		if buckets := t.PartitionCount() * int(t.Buckets); buckets >= limit*4/5 {
			warnings = append(warnings, fmt.Sprintf(
				"a table has %d buckets in %d partitions, and gets no new partition from %d buckets on: drop some partitions, or set a retention",
				buckets, t.PartitionCount(), limit))
		}
	}
	return warnings
}

// EnsurePartition returns the partition with a key, and creates it if needed.
func (c *Catalog) EnsurePartition(ctx context.Context, id meta.TableID, key string) (meta.PartitionID, error) {
	partitions, err := c.EnsurePartitions(ctx, id, []string{key})
	if err != nil {
		return 0, err
	}
	return partitions[0], nil
}

// EnsurePartitions returns the partition of each key. It creates the missing ones in order, with few commits. If the table cannot
// get all of them, it creates none.
func (c *Catalog) EnsurePartitions(ctx context.Context, id meta.TableID, keys []string) ([]meta.PartitionID, error) {
	for {
		t, err := c.ByID(id)
		if err != nil {
			return nil, err
		}
		var commands []meta.Command
		partitions, missing := make([]meta.PartitionID, len(keys)), map[string]bool{}
		for i, key := range keys {
			var exists bool
			partitions[i], exists = t.FindPartition(key)
			if exists || missing[key] {
				continue
			}
			if len(key) > meta.MaxKeyBytes {
				return nil, invalid("the key of partition %.40q... has %d bytes, and the limit is %d", key, len(key), meta.MaxKeyBytes)
			}
			missing[key] = true
			commands = append(commands, meta.CreatePartition{Table: id, Key: key})
		}
		if len(commands) == 0 {
			return partitions, nil
		}
		if len(commands) > c.PartitionsLeft(t) {
			return nil, invalid("the partitions of table %q have reached the limit of %d buckets: drop some, or set a retention", t.Name, routing.MaxPartitions)
		}
		results, err := c.log.Propose(ctx, commands...)
		if err != nil {
			return nil, err
		}
		for _, result := range results {
			if err := result.Err(); err != nil && !errors.Is(err, meta.PartitionExists) {
				return nil, err
			}
		}
	}
}

// DropPartition removes a partition. Its buckets are destroyed in the background.
func (c *Catalog) DropPartition(ctx context.Context, t *Table, key string) error {
	p, ok := t.PartitionOf(key)
	if !ok {
		return fmt.Errorf("partition %.600q of table %q %w", key, t.Name, ErrNotFound)
	}
	if err := c.NoteEdit(ctx, t.ID, PartitionDropped); err != nil {
		return err
	}
	_, err := c.log.Do(ctx, meta.DropPartition{Table: t.ID, Partition: p.ID})
	if err == nil && c.announce != nil {
		c.announce()
	}
	return err
}
