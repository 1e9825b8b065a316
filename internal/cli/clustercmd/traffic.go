package clustercmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/trafficapi"
)

const trafficTimeout = 10 * time.Second

// pricedFlow is a row of `cluster traffic`.
type pricedFlow struct {
	trafficapi.Flow
	PerMonth float64 `json:"cost_per_month"`
}

func newTraffic(client *kclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use:   "traffic",
		Short: "Show the records that cross between zones, by topic and client, with their cost and what would avoid it",
		Long: `Show the records of topics that cross between zones. A rate is the average of the last five to ten minutes, and A MONTH is its cost
for 30 days. If a client's zone is unknown, the row has all its records, of which only some cross. The nodes need broker.rack.`,
		Example: "  tidemark cluster traffic\n  tidemark cluster traffic --price 0.01 --output json",
		Args:    cli.NoArguments,
	}
	price := c.Flags().Float64("price", trafficapi.ListPrice, "what a GiB between two zones costs; the default is AWS's, in dollars")
	output := cli.AddOutputFlag(c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		asJSON, err := output.JSON(c)
		if err != nil {
			return err
		}
		if !(*price >= 0 && *price <= 1e6) {
			return fmt.Errorf("--price is %v: give the price of a GiB, such as 0.02", *price)
		}
		kc, err := client.Connect(c.Context())
		if err != nil {
			return err
		}
		defer kc.Close()
		ctx, cancel := context.WithTimeout(c.Context(), trafficTimeout)
		defer cancel()
		flows, incomplete := trafficapi.Fetch(ctx, kc)
		if incomplete != nil && len(flows) == 0 {
			return incomplete
		}
		rows := make([]pricedFlow, len(flows))
		for i, f := range flows {
			rows[i] = pricedFlow{Flow: f, PerMonth: f.Monthly(*price)}
		}
		if asJSON {
			return cmp.Or(render.WriteJSON(c.OutOrStdout(), rows), incomplete)
		}
		return cmp.Or(printTraffic(c.OutOrStdout(), rows), incomplete)
	}
	return c
}

func printTraffic(out io.Writer, rows []pricedFlow) error {
	if len(rows) == 0 {
		_, err := fmt.Fprintln(out, "no records have crossed between zones in the last five minutes")
		return err
	}
	t := render.NewTable(out, "TOPIC", "CLIENT", "TRAFFIC", "ZONE", "RATE", "A MONTH", "REMEDY")
	for _, r := range rows {
		t.Row(cmp.Or(r.Topic, "(others)"), render.Dash(r.Client), r.Kind, cmp.Or(r.Zone, "unknown"),
			render.Size(int64(r.BytesPerSecond))+"/s", fmt.Sprintf("%.2f", r.PerMonth), render.Dash(r.Remedy))
	}
	return t.Flush()
}
