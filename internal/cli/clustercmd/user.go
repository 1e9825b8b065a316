package clustercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/service/security/userlist"
)

// NewUser returns the command `tidemark user`.
func NewUser() *cobra.Command {
	c := &cobra.Command{
		Use:   "user",
		Short: "Create, list and delete users, and change passwords",
		Long: `Manage the users who log in with a password on Kafka, Flight and HTTP listeners. The server stores only salted hashes.
A new user has no rights until 'tidemark acl allow' grants some.`,
		Example: "  tidemark user create alice\n  tidemark user list",
		Args:    cli.NoArguments,
		RunE:    func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	client := kclient.AddFlags(c)
	c.AddCommand(newUserCreate(client), newPasswd(client), newUserList(client), newUserDelete(client))
	return c
}

func newUserList(client *kclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use: "list", Short: "List users and their mechanisms, and mark super users", Example: "  tidemark user list", Args: cli.NoArguments,
	}
	output := cli.AddOutputFlag(c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		asJSON, err := output.JSON(c)
		if err != nil {
			return err
		}
		users, err := fetchUsers(c.Context(), client)
		if err != nil {
			return err
		}
		if asJSON {
			return render.WriteJSON(c.OutOrStdout(), users)
		}
		table := render.NewTable(c.OutOrStdout(), "USER", "MECHANISMS", "ROLE")
		for _, u := range users {
			role := "-"
			if u.Super {
				role = "super user"
			}
			table.Row(u.Name, strings.Join(u.Mechanisms, ", "), role)
		}
		return table.Flush()
	}
	return c
}

func fetchUsers(ctx context.Context, flags *kclient.Flags) ([]userlist.User, error) {
	client, err := flags.Connect(ctx)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, kclient.RequestTimeout)
	defer cancel()
	return userlist.Fetch(ctx, client)
}

func newUserDelete(client *kclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use:   "delete NAME...",
		Short: "Delete users and end their sessions",
		Long: "Delete users and end their sessions. Their ACLs and quotas stay, and apply to a later user of the same name.\n" +
			"A user who owns ingestions or views is not deleted. First delete those, or take them over.",
		Example: "  tidemark user delete alice",
		Args:    cli.AtLeastOne("NAME"),
	}
	c.RunE = client.Administers(cli.AddOutputFlag(c), func(c *cobra.Command, admin *kadm.Client, names []string, asJSON bool) error {
		users, err := admin.DescribeUserSCRAMs(c.Context())
		if err != nil {
			return err
		}
		var done []cli.Action
		for _, name := range names {
			if failed := deleteUser(c.Context(), admin, name, users[name].CredInfos); failed != nil {
				err = errors.Join(err, failed)
				continue
			}
			done = append(done, cli.Deletion(name))
		}
		return errors.Join(cli.ReportActions(c, done, asJSON), err)
	})
	return c
}

func deleteUser(ctx context.Context, admin *kadm.Client, name string, credentials []kadm.CredInfo) error {
	if len(credentials) == 0 {
		return noSuchUser(name)
	}
	var all []kadm.DeleteSCRAM
	for _, credential := range credentials {
		all = append(all, kadm.DeleteSCRAM{User: name, Mechanism: credential.Mechanism})
	}
	// At once, so that a refusal leaves each. Apache Kafka takes only one of a user in each request.
	results, err := admin.AlterUserSCRAMs(ctx, all, nil)
	if err = cmp.Or(err, results[name].Err); err == nil {
		return nil
	}
	if !errors.Is(err, kerr.DuplicateResource) {
		return kclient.ExplainWith("user", name, err, results[name].ErrMessage)
	}
	for one := range slices.Chunk(all, 1) {
		if err := alter(ctx, admin, name, one, nil); err != nil {
			return err
		}
	}
	return nil
}

func noSuchUser(name string) error {
	return fmt.Errorf("there is no user %q; 'tidemark user list' shows what there is", name)
}

// alter changes one credential. Apache Kafka takes only one of a user in each request.
func alter(ctx context.Context, admin *kadm.Client, name string, remove []kadm.DeleteSCRAM, set []kadm.UpsertSCRAM) error {
	results, err := admin.AlterUserSCRAMs(ctx, remove, set)
	if err = cmp.Or(err, results[name].Err); err != nil {
		return kclient.ExplainWith("user", name, err, results[name].ErrMessage)
	}
	return nil
}
