package clustercmd

import (
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/tidemark-io/tidemark/internal/base/textfile"
	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/clientauth"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

func newUserCreate(client *kclient.Flags) *cobra.Command {
	return setsPassword(client, true, &cobra.Command{
		Use:     "create NAME",
		Short:   "Create a user",
		Long:    "Create a user who can log in with SCRAM or PLAIN. The password comes from a prompt, or from standard input.",
		Example: "  tidemark user create alice\n  tidemark user create alice < password.txt",
	})
}

func newPasswd(client *kclient.Flags) *cobra.Command {
	return setsPassword(client, false, &cobra.Command{
		Use:   "passwd NAME",
		Short: "Change the password of a user",
		Long: `Change the password of a user. It comes from a prompt, or from standard input. Open Kafka connections stay; Flight session
tokens stop working.`,
		Example: "  tidemark user passwd alice",
	})
}

func setsPassword(client *kclient.Flags, create bool, c *cobra.Command) *cobra.Command {
	c.Args = cli.Exactly("NAME")
	c.RunE = client.Administers(cli.AddOutputFlag(c), func(c *cobra.Command, admin *kadm.Client, args []string, asJSON bool) error {
		name := args[0]
		users, err := admin.DescribeUserSCRAMs(c.Context())
		switch _, exists := users[name]; {
		case err != nil:
			return err
		case create && strings.Contains(name, ":"):
			return cli.Usagef(c, "a user name has no colon: give it without \"User:\", and the password on standard input")
		case create && exists:
			return fmt.Errorf("user %q exists already; 'tidemark user passwd' changes the password", name)
		case !create && !exists:
			return noSuchUser(name)
		}
		password, err := readPassword(c)
		if err != nil {
			return err
		}
		for _, m := range []kadm.ScramMechanism{kadm.ScramSha256, kadm.ScramSha512} {
			set := kadm.UpsertSCRAM{User: name, Mechanism: m, Iterations: auth.MinIterations, Password: password}
			if err := alter(c.Context(), admin, name, nil, []kadm.UpsertSCRAM{set}); err != nil {
				return err
			}
		}
		done := "changed"
		if create {
			done = "created"
		}
		return cli.ReportActions(c, []cli.Action{{Name: name, Done: done, Text: done + " " + render.Text(name)}}, asJSON)
	})
	return c
}

const maxPasswordBytes = 1024

func readPassword(c *cobra.Command) (string, error) {
	password, err := clientauth.Prompt(c, "New password: ")
	switch {
	case errors.Is(err, clientauth.ErrNoTerminal):
		password, err = textfile.ReadFile("-", c.InOrStdin(), 2*maxPasswordBytes)
		password = strings.TrimRight(password, "\r\n")
	case err == nil:
		var again string
		if again, err = clientauth.Prompt(c, "Again: "); err == nil && again != password {
			err = errors.New("the passwords differ")
		}
	}
	if err == nil && (password == "" || len(password) > maxPasswordBytes || strings.ContainsAny(password, "\r\n\x00") || !utf8.ValidString(password)) {
		err = fmt.Errorf("a password is one line of UTF-8, of 1 to %d bytes", maxPasswordBytes)
	}
	return password, err
}
