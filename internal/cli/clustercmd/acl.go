package clustercmd

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// NewACL returns the command `tidemark acl`.
func NewACL() *cobra.Command {
	c := &cobra.Command{
		Use:   "acl",
		Short: "Allow, deny, list and delete rights",
		Long: `Manage ACLs. They have Kafka's meaning and apply to Kafka, Flight and HTTP alike: what no ACL allows is refused, and a deny
wins over an allow. A name that ends in * is a prefix. Changes reach open connections at once.`,
		Example: "  tidemark acl allow alice read,write --topic orders --group 'billing-*'\n  tidemark acl list alice",
		Args:    cli.NoArguments,
		RunE:    func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	client := kclient.AddFlags(c)
	c.AddCommand(newGrant(client, auth.Allow), newGrant(client, auth.Deny), newACLList(client), newACLDelete(client))
	return c
}

// runs completes a command that selects ACLs by its arguments, acts, and prints the ACLs that it acted on, also after an error.
func runs(c *cobra.Command, act func(*cobra.Command, selection) ([]auth.ACL, error)) *cobra.Command {
	flags, output := addSelectionFlags(c), cli.AddOutputFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		asJSON, err := output.JSON(c)
		if err != nil {
			return err
		}
		for name, values := range map[string][]string{"topic": flags.topics, "table": flags.tables, "host": flags.hosts} {
			if c.Flags().Changed(name) && len(values) == 0 { // as from an unset variable; it would select everything
				return cli.Usagef(c, "--%s is empty", name)
			}
		}
		selected, err := flags.parse(args)
		if err != nil {
			return cli.Usagef(c, "%v", err)
		}
		acls, err := act(c, selected)
		if err != nil && len(acls) == 0 {
			return err
		}
		return cmp.Or(printACLs(c, acls, asJSON), err)
	}
	return c
}

func printACLs(c *cobra.Command, acls []auth.ACL, asJSON bool) error {
	type row struct {
		Principal  string `json:"principal"`
		Permission string `json:"permission"`
		Operation  string `json:"operation"`
		Resource   string `json:"resource"`
		Name       string `json:"name"`
		Pattern    string `json:"pattern"`
		Host       string `json:"host"`
	}
	slices.SortFunc(acls, func(a, b auth.ACL) int {
		return cmp.Or(cmp.Compare(a.Principal, b.Principal), cmp.Compare(a.Type, b.Type), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Operation, b.Operation))
	})
	rows := []row{}
	for _, a := range acls {
		rows = append(rows, row{a.Principal, a.Permission.String(), a.Operation.String(), a.Type.String(), a.Name, a.Pattern.String(), a.Host})
	}
	if asJSON {
		return render.WriteJSON(c.OutOrStdout(), rows)
	}
	table := render.NewTable(c.OutOrStdout(), "PRINCIPAL", "PERMISSION", "OPERATION", "RESOURCE", "NAME", "PATTERN", "HOST")
	for _, r := range rows {
		table.Row(r.Principal, r.Permission, r.Operation, r.Resource, r.Name, r.Pattern, r.Host)
	}
	return table.Flush()
}

// succeeded returns the ACLs whose results have no error, and the first error of the others.
func succeeded[R any](acls []auth.ACL, results []R, errorOf func(R) error) (done []auth.ACL, first error) {
	if len(results) != len(acls) {
		return nil, fmt.Errorf("the server sent %d results for %d ACLs", len(results), len(acls))
	}
	for i, r := range results {
		if err := errorOf(r); err != nil {
			first = cmp.Or(first, err)
		} else {
			done = append(done, acls[i])
		}
	}
	return done, first
}
