package cli

import (
	"bufio"
	"context"
	"errors"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli/render"
)

// Confirmation holds the flags of a command that destroys data at once, unless a person at a terminal says no.
type Confirmation struct{ dryRun, yes bool }

// AddConfirmation adds --dry-run and --yes to c.
func AddConfirmation(c *cobra.Command) *Confirmation {
	f := &Confirmation{}
	c.Flags().BoolVar(&f.dryRun, "dry-run", false, "say what would be destroyed, change nothing")
	c.Flags().BoolVarP(&f.yes, "yes", "y", false, "do not ask on a terminal")
	return f
}

var errNotConfirmed = errors.New("nothing was changed")

// Ask reports whether the command may go on. With --dry-run or on a terminal, it first shows the actions that preview returns.
// An error of preview stops the command, since the user would agree to less than it destroys.
func (f *Confirmation) Ask(c *cobra.Command, asJSON bool, preview func() ([]Action, error)) (bool, error) {
	in, _ := c.InOrStdin().(io.Writer)
	asks := !f.yes && render.IsTerminal(in) && render.IsTerminal(c.ErrOrStderr())
	if !asks && !f.dryRun {
		return true, nil
	}
	actions, err := preview()
	if f.dryRun || (err == nil && len(actions) == 0) {
		return false, errors.Join(err, ReportActions(c, actions, asJSON))
	}
	if err != nil {
		return false, errors.Join(err, errNotConfirmed)
	}
	for _, a := range actions {
		c.PrintErrln(render.Text(a.Text))
	}
	c.PrintErr("This cannot be undone. Continue? [y/N] ")
	answer := strings.ToLower(strings.TrimSpace(readLine(c.Context(), c.InOrStdin())))
	if answer != "y" && answer != "yes" {
		return false, errNotConfirmed
	}
	return true, nil
}

// readLine returns a whole line, or "". When ctx ends it abandons the read, which cannot be interrupted.
func readLine(ctx context.Context, in io.Reader) string {
	read := make(chan string, 1)
	go func() {
		line, err := bufio.NewReader(in).ReadString('\n')
		if err != nil {
			line = ""
		}
		read <- line
	}()
	select {
	case line := <-read:
		return line
	case <-ctx.Done():
		return ""
	}
}
