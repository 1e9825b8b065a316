package clustercmd

import (
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/service/security/quota"
)

type operation = kmsg.AlterClientQuotasRequestEntryOp

var flagNames = [...]string{quota.Produce: "produce", quota.Fetch: "fetch", quota.Request: "request-percent"}

func newQuotaSet(client *kclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use:     "set [USER]",
		Short:   "Set quotas of a user, a client id, or both together",
		Example: "  tidemark quota set alice --produce 10MiB\n  tidemark quota set '*' --fetch 50MiB\n  tidemark quota set --client-id backfill --request-percent 20",
	}
	var produce, fetch int64
	cli.SizeVar(c.Flags(), &produce, flagNames[quota.Produce], 0, "bytes written per second")
	cli.SizeVar(c.Flags(), &fetch, flagNames[quota.Fetch], 0, "bytes read per second")
	request := c.Flags().Float64(flagNames[quota.Request], 0, "time spent on Kafka requests, in percent of one core")
	cli.NameValue(c.Flags(), flagNames[quota.Request], "PERCENT")
	return alters(c, client, "set", func() (ops []operation) {
		for kind, limit := range (quota.Limits{quota.Produce: float64(produce), quota.Fetch: float64(fetch), quota.Request: *request}) {
			if c.Flags().Changed(flagNames[kind]) {
				ops = append(ops, operation{Key: quota.Kind(kind).String(), Value: limit})
			}
		}
		return ops
	})
}

func newQuotaDelete(client *kclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use:     "delete [USER]",
		Short:   "Delete quotas of a user, a client id, or both together",
		Example: "  tidemark quota delete alice\n  tidemark quota delete --client-id backfill --fetch",
	}
	var only, none [len(flagNames)]bool
	for kind, name := range flagNames {
		c.Flags().BoolVar(&only[kind], name, false, "delete "+quota.Kind(kind).String()+" instead of all quotas")
	}
	return alters(c, client, "deleted", func() (ops []operation) {
		for kind, chosen := range only {
			if chosen || only == none {
				ops = append(ops, operation{Key: quota.Kind(kind).String(), Remove: true})
			}
		}
		return ops
	})
}

// alters completes a command that applies operations to the entity of its arguments.
func alters(c *cobra.Command, client *kclient.Flags, done string, operations func() []operation) *cobra.Command {
	clientID := c.Flags().String("client-id", "", "a client id, or '*'")
	cli.NameValue(c.Flags(), "client-id", "NAME")
	output := cli.AddOutputFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		entity := quota.Entity{ClientID: nameOf(*clientID)}
		if len(args) > 0 {
			entity.User = nameOf(strings.TrimPrefix(args[0], "User:"))
		}
		entry := kmsg.AlterClientQuotasRequestEntry{Ops: operations()}
		for entityType, name := range entity.Parts() {
			entry.Entity = append(entry.Entity, kmsg.AlterClientQuotasRequestEntryEntity{Type: entityType, Name: name})
		}
		asJSON, err := output.JSON(c)
		switch {
		case err != nil:
			return err
		case len(args) > 1 || len(entry.Entity) == 0:
			return cli.Usagef(c, "name one user as the argument, a --client-id, or both")
		case len(args) == 1 && entity.User.IsZero(), c.Flags().Changed("client-id") && *clientID == "":
			return cli.Usagef(c, "the user or --client-id is empty")
		case len(entry.Ops) == 0:
			return cli.Usagef(c, "give --produce, --fetch or --request-percent")
		}
		req := &kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{entry}}
		resp, err := kclient.Request[*kmsg.AlterClientQuotasResponse](c.Context(), client, req)
		if err != nil {
			return err
		}
		for _, e := range resp.Entries {
			if err := kclient.CodeError(e.ErrorCode, e.ErrorMessage); err != nil {
				return err
			}
		}
		return cli.ReportActions(c, []cli.Action{{Name: entity.String(), Done: done, Text: done + " quotas of " + entity.String()}}, asJSON)
	}
	return c
}

func nameOf(text string) quota.Name {
	if text == everyName {
		return quota.Name{Default: true}
	}
	return quota.Name{Value: text}
}
