package cli

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

// usageError is a mistake in how a command was called.
type usageError struct {
	path string // the command, as typed
	text string
}

func (e *usageError) Error() string {
	return fmt.Sprintf("%s\nRun '%s --help' for usage.", e.text, e.path)
}

// Usagef returns the error for a mistake in how c was called.
func Usagef(c *cobra.Command, format string, args ...any) error {
	return &usageError{path: c.CommandPath(), text: fmt.Sprintf(format, args...)}
}

// IsUsage reports whether err came from [Usagef].
func IsUsage(err error) bool {
	var u *usageError
	return errors.As(err, &u)
}

// NoArguments refuses arguments. On a command with subcommands the first one counts as an unknown subcommand, and the
// nearest name is suggested.
func NoArguments(c *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	if !c.HasSubCommands() {
		return Usagef(c, "%s takes no argument, got %q", c.CommandPath(), args[0])
	}
	text := fmt.Sprintf("unknown command %q for %q", args[0], c.CommandPath())
	if c.SuggestionsMinimumDistance <= 0 {
		c.SuggestionsMinimumDistance = 2 // edits; cobra sets its default only in its own message
	}
	if near := c.SuggestionsFor(args[0]); len(near) > 0 {
		text += fmt.Sprintf("; did you mean %q?", near[0])
	}
	return Usagef(c, "%s", text)
}

// Exactly requires one argument for each name.
func Exactly(names ...string) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		if len(args) == len(names) {
			return nil
		}
		want := strings.Join(names, " ")
		if len(args) < len(names) {
			return Usagef(c, "%s needs %s", c.CommandPath(), want)
		}
		return Usagef(c, "%s takes only %s, got %q as well", c.CommandPath(), want, args[len(names)])
	}
}

// AtLeastOne requires one or more arguments of the named kind.
func AtLeastOne(name string) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		if len(args) == 0 {
			return Usagef(c, "%s needs at least one %s", c.CommandPath(), name)
		}
		return nil
	}
}

// Exclusive returns a usage error if the flag was given together with one of the others, which would have no effect.
func Exclusive(c *cobra.Command, flag string, others ...string) error {
	for _, other := range others {
		if c.Flags().Changed(flag) && c.Flags().Changed(other) {
			return Usagef(c, "--%s and --%s exclude each other", flag, other)
		}
	}
	return nil
}
