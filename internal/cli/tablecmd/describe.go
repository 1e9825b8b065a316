package tablecmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/base/units"
	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/fclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

type description struct {
	Name     string             `json:"name"`
	SchemaID int                `json:"schema_id"`
	Schema   string             `json:"schema"` // as --schema takes it
	Columns  []arrowtext.Column `json:"columns"`
	Buckets  int                `json:"buckets"` // of all partitions
	Options  protocol.Options   `json:"options"`
	*usage
	Lake *protocol.LakeStatus `json:"lake,omitempty"`
}

func describe(t *protocol.Table) description {
	return description{t.Name, len(t.Schemas) - 1, arrowtext.FormatFields(t.Schema().Fields()), arrowtext.Columns(t.Schema()), len(t.Buckets), t.Options, nil, nil}
}

// setting is an option as its flag takes it; the value is empty if it is not set.
type setting struct{ flag, value string }

func settings(o protocol.Options) []setting {
	var age, size, merge, addColumns string
	if o.AddColumns {
		addColumns = "true"
	}
	if o.RetentionMs > 0 {
		age = units.FormatDuration(time.Duration(o.RetentionMs) * time.Millisecond)
	}
	if o.RetentionBytes > 0 {
		size = units.FormatSize(o.RetentionBytes)
	}
	if len(o.PrimaryKey) > 0 && o.VersionColumn == "" && len(o.Aggregates) == 0 {
		merge = protocol.MergeLast
	}
	var versionedDeletes, deleteRetention string
	if o.VersionedDeletes {
		versionedDeletes = "true"
	}
	if o.DeleteRetentionMs > 0 {
		deleteRetention = units.FormatDuration(time.Duration(o.DeleteRetentionMs) * time.Millisecond)
	}
	var aggregates []string
	for column, function := range o.Aggregates {
		aggregates = append(aggregates, column+"="+function)
	}
	slices.Sort(aggregates)
	return append([]setting{
		{"buckets", fmt.Sprint(o.Buckets)}, {"bucket-key", strings.Join(o.BucketKey, ",")}, {"partition-by", strings.Join(o.PartitionBy, ",")},
		{"primary-key", strings.Join(o.PrimaryKey, ",")}, {"merge", cmp.Or(o.Merge, merge)}, {"version-column", o.VersionColumn},
		{"versioned-deletes", versionedDeletes}, {"delete-retention", deleteRetention},
		{"aggregate", strings.Join(aggregates, ",")}, {"row-ttl", formatMs(o.RowTTLMs)}, {"row-ttl-column", o.RowTTLColumn},
		{"retention", age}, {"retention-bytes", size}, {"compression", o.Compression},
		{"byte-planes", formatSwitch(o.BytePlanes)}, {"add-columns", addColumns},
	}, lakeSettings(o)...)
}

// PrintSchema prints a line for each column.
func PrintSchema(w io.Writer, schema *arrow.Schema) error {
	out := render.NewTable(w, "COLUMN", "TYPE")
	for i, c := range arrowtext.Columns(schema) {
		if !c.Nullable {
			c.Type += " not null"
		}
		if d := arrowcast.DefaultOf(schema.Field(i)); d.IsNow {
			c.Type += " default now()"
		} else if d.JSON != "" {
			c.Type += " default " + d.JSON
		}
		out.Row(c.Name, c.Type)
	}
	return out.Flush()
}

func printTable(c fclient.Call, table *protocol.Table, size *usage, lake *protocol.LakeStatus) error {
	if c.AsJSON {
		d := describe(table)
		d.usage, d.Lake = size, lake
		return render.WriteJSON(c.OutOrStdout(), d)
	}
	out := render.NewTable(c.OutOrStdout(), "table", fclient.ShortName(table.Name))
	out.Row("schema version", len(table.Schemas)-1)
	for _, s := range settings(table.Options) {
		if value := s.explained(table.Options); value != "" {
			out.Row(s.flag, value)
		}
	}
	if size != nil {
		out.Row("live bytes", render.Size(size.LiveBytes))
		out.Row("stored bytes", render.Size(size.StoredBytes))
	}
	for _, s := range lakeFacts(lake) {
		if s.value != "" {
			out.Row(s.flag, s.value)
		}
	}
	out.Row()
	return cmp.Or(out.Flush(), PrintSchema(c.OutOrStdout(), table.Schema()))
}

func newDescribe(server *fclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use: "describe TABLE", Short: "Show a table's columns, settings and size", Args: cli.Exactly("TABLE"),
		Example: "  tidemark table describe trips\n  tidemark table describe trips --output json",
	}
	return server.Connected(c, func(ctx context.Context, c fclient.Call) error {
		table, err := c.Client.DescribeTable(ctx, c.Args[0])
		if err != nil {
			return err
		}
		return printTable(c, table, usageOf(ctx, c, table), lakeOf(ctx, c, table))
	})
}
