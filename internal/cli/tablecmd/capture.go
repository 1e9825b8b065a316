package tablecmd

import (
	"context"
	"errors"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/fclient"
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
	c.AddCommand(newCaptureCreate(server), newCaptureList(server), newCaptureDescribe(server), newCaptureVerify(server), newCapturePause(server),
		newCaptureResume(server), newCaptureAlter(server), newCaptureDelete(server), newGuardSQL())
	return c
}

func newCapturePause(server *fclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use: "pause NAME...", Short: "Stop captures until they are resumed; their sources keep WAL meanwhile", Args: cli.AtLeastOne("NAME"),
		Example: "  tidemark capture pause shop",
	}
	return server.Connected(c, func(ctx context.Context, c fclient.Call) error {
		return c.Each("paused", func(name string) (bool, error) {
			_, err := c.Client.PauseCapture(ctx, name)
			return err == nil, err
		})
	})
}

func newCaptureResume(server *fclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use: "resume NAME...", Short: "Continue captures, and try their stopped tables again", Args: cli.AtLeastOne("NAME"),
		Example: "  tidemark capture resume shop",
	}
	var body protocol.ResumeCapture
	c.Flags().BoolVar(&body.AcceptNewSource, "accept-new-source", false, "make the tables equal to the source, although it is another database than they came from")
	return server.Connected(c, func(ctx context.Context, c fclient.Call) error {
		return c.Each("resumed", func(name string) (bool, error) {
			body.Name = name
			_, err := c.Client.ResumeCapture(ctx, body)
			return err == nil, err
		})
	})
}

func newCaptureDelete(server *fclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use: "delete NAME...", Aliases: []string{"drop"}, Short: "Remove captures and their slots; the tables stay", Args: cli.AtLeastOne("NAME"),
		Long: "Remove captures, their slots, and the publications that they have created. The tables stay. If a source cannot be reached,\n" +
			"the command prints the SQL that drops its slot, and fails.",
		Example: "  tidemark capture delete shop",
	}
	ifExists := c.Flags().Bool("if-exists", false, "succeed if there is nothing to delete")
	return server.Connected(c, func(ctx context.Context, c fclient.Call) error {
		return c.Each("deleted", func(name string) (bool, error) {
			deleted, err := c.Client.DeleteCapture(ctx, name)
			switch {
			case *ifExists && status.Code(err) == codes.NotFound:
				return false, nil
			case err != nil:
				return false, err
			case len(deleted.Left) > 0:
				printProblems(c.ErrOrStderr(), deleted.Left)
				return true, errors.New("the slot of capture " + name + " was not dropped")
			}
			return true, nil
		})
	})
}
