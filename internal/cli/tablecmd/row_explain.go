package tablecmd

import (
	"fmt"
	"text/tabwriter"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/cli/render"
)

// explain runs the read and prints the server's work.
func (r *reading) explain(rows *rangeReader) error {
	if err := rows.each(func(arrow.RecordBatch) (bool, error) { return true, nil }); err != nil {
		return err
	}
	c := rows.counted
	if r.Flags().Changed("limit") {
		c.Rows = min(c.Rows, r.limit)
	}
	w := tabwriter.NewWriter(r.OutOrStdout(), 0, 0, 2, ' ', 0)
	for _, line := range []struct {
		name          string
		read, skipped int64
	}{
		{"partitions", c.Partitions, c.PartitionsSkipped},
		{"buckets", c.Buckets, c.BucketsSkipped},
		{"Parquet files", c.Files, c.FilesSkipped},
		{"row groups", c.RowGroups, c.RowGroupsSkipped},
		{"rows", c.RowsRead, c.RowsSkipped},
	} {
		if line.read+line.skipped > 0 {
			fmt.Fprintf(w, "%s\t%s read, %s skipped\n", line.name, render.Count(line.read), render.Count(line.skipped))
		}
	}
	if c.ColumnsSkipped > 0 {
		fmt.Fprintf(w, "Parquet columns\t%d skipped\n", c.ColumnsSkipped)
	}
	if c.KeyRanges > 0 {
		fmt.Fprintf(w, "key ranges\t%d read, all other keys skipped\n", c.KeyRanges)
	}
	if c.BytesRead > 0 {
		fmt.Fprintf(w, "stored bytes\t%s read\n", render.Size(c.BytesRead))
	}
	fmt.Fprintf(w, "result\t%s\n", render.Plural(c.Rows, "row"))
	return w.Flush()
}
