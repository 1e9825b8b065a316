package tablecmd

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/fclient"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// NewCapture returns the command `tidemark capture`.
func NewCapture() *cobra.Command {
	c := &cobra.Command{
		Use:   "capture",
		Short: "Keep tables equal to those of a PostgreSQL database",
		Long:  "Manage captures. The server runs each: it copies tables of a PostgreSQL database, and follows their rows and columns.",
		Example: `  tidemark capture create shop --from postgres://reader@db/shop --tables 'public.*' --lake --wait
  tidemark capture verify shop`,
		Args: cli.NoArguments,
		RunE: func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	server := fclient.AddFlags(c)
	pause := newPause(server, (*tableclient.Client).PauseCapture,
		"Stop captures until they are resumed; their sources keep WAL meanwhile", "  tidemark capture pause shop")
	c.AddCommand(newCaptureCreate(server), newCaptureList(server), newCaptureDescribe(server), newCaptureVerify(server), pause,
		newCaptureResume(server), newCaptureAlter(server), newCaptureDelete(server), newGuardSQL())
	return c
}

func newCaptureResume(server *fclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use: "resume NAME...", Short: "Continue captures, and try their stopped tables again", Args: cli.AtLeastOne("NAME"),
		Example: "  tidemark capture resume shop",
	}
	var body protocol.ResumeCapture
	c.Flags().BoolVar(&body.AcceptNewSource, "accept-new-source", false, "make the tables equal to the source, although it is another database than they came from")
	return asChange(server, c, "resumed", func(client *tableclient.Client, ctx context.Context, name string) (*protocol.Capture, error) {
		body.Name = name
		return client.ResumeCapture(ctx, body)
	})
}

func newCaptureDelete(server *fclient.Flags) *cobra.Command {
	c, ifExists := newDelete("Remove captures and their slots; the tables stay", "  tidemark capture delete shop")
	c.Long = "Remove captures, their slots, and the publications that they have created. The tables stay. If a source cannot be reached,\n" +
		"the command prints the SQL that drops its slot, and fails."
	return server.Connected(c, func(ctx context.Context, c fclient.Call) error {
		var slotsLeft error
		err := deleteEach(ctx, c, *ifExists, func(ctx context.Context, name string) error {
			deleted, err := c.Client.DeleteCapture(ctx, name)
			if err == nil && len(deleted.Left) > 0 {
				printProblems(c.ErrOrStderr(), deleted.Left)
				slotsLeft = errors.Join(slotsLeft, errors.New("the slot of capture "+name+" was not dropped"))
			}
			return err
		})
		return errors.Join(err, slotsLeft)
	})
}
