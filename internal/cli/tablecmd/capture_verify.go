package tablecmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/fclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func newCaptureVerify(server *fclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use:   "verify NAME",
		Short: "Compare every row with the source",
		Long: `Compare every row with the source, while both are written. The command names the first 20 rows of each table that differ. It
exits with 1 if a row differs and was not corrected, or if a table is stopped.`,
		Example: "  tidemark capture verify shop\n  tidemark capture verify shop --tables public.orders --repair",
		Args:    cli.Exactly("NAME"),
	}
	var body protocol.VerifyCapture
	c.Flags().StringSliceVar(&body.Tables, "tables", nil, "compare only the source's tables that match")
	cli.NameValue(c.Flags(), "tables", "PATTERN,...")
	c.Flags().BoolVar(&body.Repair, "repair", false, "correct the rows that differ")
	return server.Connected(c, func(ctx context.Context, c fclient.Call) error {
		body.Name = c.Args[0]
		progress := newProgress(c.ErrOrStderr())
		capture, err := c.Client.VerifyCapture(ctx, body, progress.show)
		progress.finish()
		if capture == nil {
			return err
		}
		verified := []protocol.CapturedTable{}
		var unmended int64
		for _, t := range capture.Captured {
			if v := t.Verification; v != nil && v.Done {
				verified = append(verified, t)
				if !v.Repair {
					unmended += v.Differing
				}
			}
		}
		switch {
		case len(verified) == 0 && err == nil:
			return errors.New("no table was compared; --tables takes the names that they have in the source")
		case unmended > 0:
			err = errors.Join(err, fmt.Errorf("the tables differ from the source in %s; correct that with --repair", render.Plural(unmended, "row")))
		}
		return errors.Join(err, printVerified(c, verified))
	})
}

func printVerified(c fclient.Call, tables []protocol.CapturedTable) error {
	if c.AsJSON {
		return render.WriteJSON(c.OutOrStdout(), tables)
	}
	out := render.NewTable(c.OutOrStdout(), "TABLE", "ROWS", "RESULT")
	for _, t := range tables {
		switch v := t.Verification; {
		case v.Differing == 0:
			out.Row(t.Name, v.Rows, "equal")
		case v.Repair:
			out.Row(t.Name, v.Rows, fmt.Sprint(v.Differing, " repaired"))
		default:
			out.Row(t.Name, v.Rows, fmt.Sprint(v.Differing, " different"))
		}
	}
	err := out.Flush()
	for _, t := range tables {
		for _, example := range t.Verification.Examples {
			_, _ = fmt.Fprintln(c.OutOrStdout(), render.Text(t.Name+": "+example))
		}
	}
	return err
}
