package tablecmd

import (
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// fewPartitions cost little, however small they are.
const fewPartitions = 20

const partitionAdvice = "Each partition has logs of its own, and a table holds a limited number. " +
	"Partition by a column with few values or by month(COLUMN), or spread the rows with --buckets and --bucket-key"

// warnOfPartitionPerRow warns if the first rows of a table have fewer than two for each partition.
func warnOfPartitionPerRow(c *cobra.Command, o protocol.Options, rows arrow.RecordBatch) {
	if len(o.PartitionBy) == 0 {
		return
	}
	partitions := int64(routing.CountPartitions(rows, o.PartitionBy))
	if partitions >= fewPartitions && rows.NumRows() < 2*partitions {
		cli.Warnf(c, "--partition-by %s makes %s for the first %s. %s",
			strings.Join(o.PartitionBy, ","), render.Plural(partitions, "partition"), render.Plural(rows.NumRows(), "row"), partitionAdvice)
	}
}

// warnOfPartitionPerKey warns if a table is partitioned by its whole primary key, which shows without any rows.
func warnOfPartitionPerKey(c *cobra.Command, partitionBy, primaryKey []string) {
	unpartitioned := func(column string) bool { return !slices.Contains(partitionBy, column) }
	if len(primaryKey) > 0 && !slices.ContainsFunc(primaryKey, unpartitioned) {
		cli.Warnf(c, "--partition-by has the whole primary key, so it makes a partition for each row. %s", partitionAdvice)
	}
}
