package tablecmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/fclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

type bucketRow struct {
	id        protocol.Bucket
	Partition string `json:"partition,omitempty"`
	Bucket    int32  `json:"bucket"`
	Leader    int32  `json:"leader"`
	protocol.BucketState
}

func describeBuckets(ctx context.Context, c fclient.Call, choice *fclient.BucketFlags) ([]bucketRow, error) {
	table, err := c.Client.DescribeTable(ctx, c.Args[0])
	if err != nil {
		return nil, err
	}
	chosen, err := choice.Choose(table)
	if err != nil {
		return nil, err
	}
	states, err := c.Client.DescribeBuckets(ctx, flightrpc.BucketsOf(chosen))
	if err != nil {
		return nil, err
	}
	rows := make([]bucketRow, len(chosen))
	for i, p := range chosen {
		rows[i] = bucketRow{p.Bucket, p.PartitionKey, p.Bucket.Bucket, p.Leader.ID, states[i]}
	}
	return rows, nil
}

func newOffsets(server *fclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use: "offsets TABLE", Short: "Show the offsets and size of each bucket", Args: cli.Exactly("TABLE"),
		Long:    "Show the offsets and size of each bucket's log. For a table with a primary key, that is its changelog.",
		Example: "  tidemark table offsets trips",
	}
	choice := fclient.AddBucketFlags(c)
	return server.Connected(c, func(ctx context.Context, c fclient.Call) error {
		rows, err := describeBuckets(ctx, c, choice)
		if err != nil {
			return err
		}
		if c.AsJSON {
			return render.WriteJSON(c.OutOrStdout(), rows)
		}
		out := render.NewTable(c.OutOrStdout(), "PARTITION", "BUCKET", "LEADER", "START", "END", "ROWS", "SIZE")
		for _, r := range rows {
			out.Row(render.Dash(r.Partition), r.Bucket, r.Leader, r.LogStart, r.HighWatermark, render.Count(r.HighWatermark-r.LogStart), render.Size(r.Bytes))
		}
		return out.Flush()
	})
}
