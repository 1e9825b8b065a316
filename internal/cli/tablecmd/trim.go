package tablecmd

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/fclient"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
)

type trimRow struct {
	bucketRow
	NewStart int64 `json:"new_start"`
}

func newTrim(server *fclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use: "trim TABLE --before PLACE", Short: "Delete the oldest rows", Args: cli.Exactly("TABLE"),
		Long:    "Delete the rows before a PLACE in each bucket. Without --execute, the command only shows what it would delete.\n\n" + kclient.PlaceHelp,
		Example: "  tidemark table trim trips --before -30d\n  tidemark table trim trips --before 4711 --bucket 3 --execute",
	}
	choice := fclient.AddBucketFlags(c)
	before := c.Flags().String("before", "", "the `PLACE` of the first row that stays")
	execute := c.Flags().Bool("execute", false, cli.ExecuteHelp)
	var place kclient.Place
	c.PreRunE = func(c *cobra.Command, _ []string) (err error) {
		place, err = kclient.ParsePlace(c, "before", *before, time.Now())
		return err
	}
	return server.Connected(c, func(ctx context.Context, c fclient.Call) error {
		buckets, err := describeBuckets(ctx, c, choice)
		if err != nil {
			return err
		}
		rows := make([]trimRow, len(buckets))
		for i, b := range buckets {
			offset, err := fclient.Resolve(ctx, c.Client, b.id, b.BucketState, place)
			if err != nil {
				return err
			}
			if offset > b.HighWatermark {
				return fmt.Errorf("offset %d is beyond the end of bucket %d, which is %d; nothing was deleted", offset, b.Bucket, b.HighWatermark)
			}
			rows[i] = trimRow{b, max(offset, b.LogStart)}
		}
		for i := 0; *execute && i < len(rows); i++ {
			state, err := c.Client.Trim(ctx, rows[i].id, rows[i].NewStart)
			if err != nil {
				return cmp.Or(err, printTrim(c, rows[:i]))
			}
			rows[i].NewStart = state.LogStart
		}
		return cmp.Or(printTrim(c, rows), cli.DryRunNote(c.Command, *execute, "deleted"))
	})
}

func printTrim(c fclient.Call, rows []trimRow) error {
	if c.AsJSON {
		return render.WriteJSON(c.OutOrStdout(), rows)
	}
	out := render.NewTable(c.OutOrStdout(), "PARTITION", "BUCKET", "START", "NEW START", "DELETED")
	for _, r := range rows {
		out.Row(render.Dash(r.Partition), r.Bucket, r.LogStart, r.NewStart, render.Count(r.NewStart-r.LogStart))
	}
	return out.Flush()
}
