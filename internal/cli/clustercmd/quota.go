package clustercmd

import (
	"strconv"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/base/units"
	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/service/security/quota"
)

// everyName stands for Kafka's default entity on the command line.
const everyName = "*"

// NewQuota returns the command `tidemark quota`.
func NewQuota() *cobra.Command {
	c := &cobra.Command{
		Use:   "quota",
		Short: "Limit the rates of users and client ids",
		Long: `Manage quotas. A client over its quota is slowed down, not refused. A quota holds on each node separately, for Kafka and Flight
together. The name '*' sets the default for every user or client id without a quota of its own.`,
		Example: "  tidemark quota set alice --produce 10MiB --fetch 50MiB\n  tidemark quota list",
		Args:    cli.NoArguments,
		RunE:    func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	client := kclient.AddFlags(c)
	c.AddCommand(newQuotaSet(client), newQuotaList(client), newQuotaDelete(client))
	return c
}

type row struct {
	Entity map[string]string  `json:"entity"`
	Limits map[string]float64 `json:"limits"`
}

func (r row) limit(kind quota.Kind) string {
	switch limit, set := r.Limits[kind.String()]; {
	case !set:
		return "-"
	case kind == quota.Request:
		return strconv.FormatFloat(limit, 'f', -1, 64) + "%"
	default:
		return units.FormatSize(int64(limit)) + "/s"
	}
}

func newQuotaList(client *kclient.Flags) *cobra.Command {
	c := &cobra.Command{Use: "list", Short: "List quotas", Example: "  tidemark quota list", Args: cli.NoArguments}
	output := cli.AddOutputFlag(c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		asJSON, err := output.JSON(c)
		if err != nil {
			return err
		}
		resp, err := kclient.Request[*kmsg.DescribeClientQuotasResponse](c.Context(), client, kmsg.NewPtrDescribeClientQuotasRequest())
		if err == nil {
			err = kclient.CodeError(resp.ErrorCode, resp.ErrorMessage)
		}
		if err != nil {
			return err
		}
		rows := []row{}
		for _, entry := range resp.Entries {
			rows = append(rows, rowOf(entry))
		}
		if asJSON {
			return render.WriteJSON(c.OutOrStdout(), rows)
		}
		table := render.NewTable(c.OutOrStdout(), "USER", "CLIENT-ID", "PRODUCE", "FETCH", "REQUEST")
		for _, r := range rows {
			table.Row(render.Dash(r.Entity[quota.UserType]), render.Dash(r.Entity[quota.ClientIDType]),
				r.limit(quota.Produce), r.limit(quota.Fetch), r.limit(quota.Request))
		}
		return table.Flush()
	}
	return c
}

func rowOf(entry kmsg.DescribeClientQuotasResponseEntry) row {
	r := row{map[string]string{}, map[string]float64{}}
	for _, part := range entry.Entity {
		r.Entity[part.Type] = everyName
		if part.Name != nil {
			r.Entity[part.Type] = *part.Name
		}
	}
	for _, v := range entry.Values {
		r.Limits[v.Key] = v.Value
	}
	return r
}
