package tablecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/base/textfile"
	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/clientauth"
	"github.com/tidemark-io/tidemark/internal/cli/fclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// NewToken returns the command `tidemark token`.
func NewToken() *cobra.Command {
	c := &cobra.Command{
		Use:   "token",
		Short: "Let applications send events or read tables",
		Long:  "Manage API tokens. A token writes named topics or reads named tables, as far as its creator may do that at the time.",
		Example: `  tidemark token create shop --write clicks,orders
  tidemark token revoke shop`,
		Args: cli.NoArguments,
		RunE: func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	server := fclient.AddFlags(c)
	c.AddCommand(newTokenCreate(server), newTokenList(server), newTokenRevoke(server))
	return c
}

func newTokenCreate(server *fclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use: "create NAME", Short: "Create a token and print it", Args: cli.Exactly("NAME"),
		Long: "Create a token and print it. The server keeps only its hash, so it cannot be shown again.\n\n" +
			"With --webhook, the sender's signing secret comes from a prompt, or from standard input, which may have two on separate lines.",
		Example: "  tidemark token create shop --write clicks,orders\n  tidemark token create charts --read orders --expires 30d\n" +
			"  tidemark token create github --write pushes --webhook github < secret.txt",
	}
	var body protocol.CreateToken
	var lifetime time.Duration
	c.Flags().StringSliceVar(&body.Write, "write", nil, "the `TOPICS` to which it may send events over HTTP")
	c.Flags().StringSliceVar(&body.Read, "read", nil, "the `TABLES` that it may read")
	c.Flags().StringVar(&body.Webhook, "webhook", "", "accept only deliveries that this `SENDER` has signed: github, stripe or standard")
	cli.DurationVar(c.Flags(), &lifetime, "expires", 0, "how long it is valid (default for ever)")
	c.PreRunE = func(c *cobra.Command, _ []string) (err error) {
		if (len(body.Write) == 0) == (len(body.Read) == 0) {
			return cli.Usagef(c, "a token needs either --write or --read")
		}
		if c.Flags().Changed("expires") && lifetime < time.Millisecond {
			return cli.Usagef(c, "--expires takes a positive duration, such as 30d")
		}
		if body.Webhook != "" {
			body.SigningSecrets, err = readSigningSecrets(c)
		}
		return err
	}
	return server.Connected(c, func(ctx context.Context, c fclient.Call) error {
		body.Name = c.Args[0]
		body.LifetimeMs = lifetime.Milliseconds()
		token, err := c.Client.CreateToken(ctx, body)
		if err != nil {
			return err
		}
		if c.AsJSON {
			return render.WriteJSON(c.OutOrStdout(), token)
		}
		if token.Warning != "" {
			c.PrintErrf("warning: %s\n", render.Text(token.Warning))
		}
		_, err = fmt.Fprintln(c.OutOrStdout(), render.Text(token.Secret))
		return err
	})
}

func readSigningSecrets(c *cobra.Command) (secrets []string, _ error) {
	text, err := clientauth.Prompt(c, "Signing secret: ")
	if errors.Is(err, clientauth.ErrNoTerminal) {
		text, err = textfile.ReadFile("-", c.InOrStdin(), 64<<10)
	}
	for line := range strings.Lines(text) {
		if secret := strings.TrimRight(line, "\r\n"); secret != "" {
			secrets = append(secrets, secret)
		}
	}
	return secrets, err
}

func newTokenList(server *fclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Short: "List your tokens, or all if you may alter the cluster", Args: cli.NoArguments,
		Example: "  tidemark token list",
	}
	header := []string{"TOKEN", "WRITES", "READS", "WEBHOOK", "CREATOR", "EXPIRES", "PROBLEM", "LAST USED", "LAST REFUSAL"}
	return asList(server, c, (*tableclient.Client).ListTokens, header, func(t *protocol.Token) []any {
		refusal := ""
		if len(t.Refusals) > 0 {
			refusal = timeOrNever(t.Refusals[0].TimeMs) + " " + t.Refusals[0].Reason
		}
		return []any{t.Name, render.Dash(strings.Join(t.Write, ",")), render.Dash(strings.Join(t.Read, ",")), render.Dash(t.Webhook),
			t.Creator, timeOrNever(t.ExpiresMs), render.Dash(cmp.Or(t.Invalid, t.Warning)), timeOrNever(t.LastUsedMs), render.Dash(refusal)}
	})
}

func timeOrNever(ms int64) string {
	if ms == 0 {
		return "never"
	}
	return time.UnixMilli(ms).UTC().Format(time.RFC3339)
}

func newTokenRevoke(server *fclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use: "revoke NAME...", Aliases: []string{"delete"}, Short: "Delete tokens, which stop working at once", Args: cli.AtLeastOne("NAME"),
		Example: "  tidemark token revoke shop",
	}
	return server.Connected(c, func(ctx context.Context, c fclient.Call) error {
		return c.Each("revoked", func(name string) (bool, error) {
			err := c.Client.RevokeToken(ctx, name)
			return err == nil, err
		})
	})
}
