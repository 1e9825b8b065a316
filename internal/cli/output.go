package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli/render"
)

// OutputFlag is the --output flag: text for people, json for programs.
type OutputFlag struct {
	format string
}

// AddOutputFlag adds --output to c.
func AddOutputFlag(c *cobra.Command) *OutputFlag {
	f := &OutputFlag{}
	AddWordFlag(c, &f.format, "output", "o", "print for people or for programs", "text", "json")
	return f
}

// JSON reports whether JSON is requested; any other word than text and json is a usage error.
func (f *OutputFlag) JSON(c *cobra.Command) (bool, error) {
	switch f.format {
	case "text":
		return false, nil
	case "json":
		return true, nil
	}
	if c.Flags().Lookup("from") != nil { // -o is the offset in kcat and rpk
		return false, Usagef(c, "--output is text or json, not %q; where to start is --from", f.format)
	}
	return false, Usagef(c, "--output is text or json, not %q", f.format)
}

// ExecuteHelp is the help of --execute, and NothingChanged the last line of a command that changed nothing without it.
const (
	ExecuteHelp    = "do it; without this flag nothing changes"
	NothingChanged = "nothing was changed; add --execute to do it"
)

// DryRunNote says on standard error, after a table, that nothing was done.
func DryRunNote(c *cobra.Command, executed bool, what string) error {
	if executed {
		return nil
	}
	_, err := fmt.Fprintf(c.ErrOrStderr(), "nothing was %s; add --execute to do it\n", what)
	return err
}

// Action is what a command did to one thing.
type Action struct {
	Name string `json:"name"`
	Done string `json:"done"`
	Text string `json:"-"` // for people
}

// ReportActions prints what was done, even when something else failed.
func ReportActions(c *cobra.Command, actions []Action, asJSON bool) error {
	if asJSON {
		if actions == nil {
			actions = []Action{}
		}
		return render.WriteJSON(c.OutOrStdout(), actions)
	}
	for _, a := range actions {
		if _, err := fmt.Fprintln(c.OutOrStdout(), render.Text(a.Text)); err != nil {
			return err
		}
	}
	return nil
}

// Deletion is the action of a deletion.
func Deletion(name string) Action {
	return Action{Name: name, Done: "deleted", Text: "deleted " + name}
}

// FailingIngestion is the action with which a preview names an ingestion that would lose its topic or table.
func FailingIngestion(name string) Action {
	return Action{Name: name, Done: "would have failed", Text: "ingestion " + name + " would stop"}
}

// Warnf prints a warning on standard error.
func Warnf(c *cobra.Command, format string, args ...any) {
	_, _ = fmt.Fprintln(c.ErrOrStderr(), "warning:", render.Text(fmt.Sprintf(format, args...)))
}
