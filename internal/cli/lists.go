package cli

import (
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tidemark-io/tidemark/internal/base/cmdline"
)

// SplitLists makes the slice and map flags of c and its subcommands take lists as people type or paste them. pflag alone keeps the
// space after a comma, and drops every line but the first. Array flags keep taking one value each time, unless they had [SplitAs].
func SplitLists(c *cobra.Command) {
	for _, flags := range []*pflag.FlagSet{c.Flags(), c.PersistentFlags()} {
		flags.VisitAll(func(f *pflag.Flag) {
			switch kind := libraryType(f.Value); {
			case kind == "stringToString":
				f.Value = splitPairs{f.Value}
			case kind == "stringSlice":
				SplitAs(flags, f.Name, cmdline.Names)
			case strings.HasSuffix(kind, "Slice"): // of numbers
				SplitAs(flags, f.Name, cmdline.Words)
			}
		})
	}
	for _, sub := range c.Commands() {
		SplitLists(sub)
	}
}

// SplitAs makes a slice or array flag take a list of the given syntax each time that it is given.
func SplitAs(flags *pflag.FlagSet, flag string, syntax cmdline.Syntax) {
	f := flags.Lookup(flag)
	list := f.Value.(listValue)
	f.DefValue = strings.Join(list.GetSlice(), ",") // without pflag's brackets
	f.Value = splitList{listValue: list, syntax: syntax, readsCSV: libraryType(list) == "stringSlice"}
}

// libraryType returns pflag's name for the type of a value, or "" if the value splits its lists already.
func libraryType(v pflag.Value) string {
	switch v := v.(type) {
	case namedValue:
		return libraryType(v.Value)
	case namedList:
		return libraryType(v.listValue)
	case splitList, splitPairs:
		return ""
	}
	return v.Type()
}

// splitList gives a list the items of a text one by one.
type splitList struct {
	listValue
	syntax   cmdline.Syntax
	readsCSV bool
}

// Set adds the items of the flag's text.
func (v splitList) Set(text string) error {
	if text == "" {
		return v.listValue.Set(text)
	}
	items, err := v.syntax.Split(text)
	if err != nil {
		return err
	}
	for _, item := range items {
		if v.readsCSV {
			item = cmdline.QuoteItem(item)
		}
		if err := v.listValue.Set(item); err != nil {
			return err
		}
	}
	return nil
}

// splitPairs gives a map the pairs of a text one by one.
type splitPairs struct{ pflag.Value }

// Set adds the pairs of the flag's text.
func (v splitPairs) Set(text string) error {
	pairs, err := Pairs(text)
	if err != nil {
		return err
	}
	for _, pair := range pairs {
		if strings.Count(pair, "=") > 1 { // only then does pflag read CSV
			pair = cmdline.QuoteItem(pair)
		}
		if err := v.Value.Set(pair); err != nil {
			return err
		}
	}
	return nil
}

// Pairs splits a list of NAME=VALUE. A line with one equals sign is one pair, whatever else it holds.
func Pairs(text string) ([]string, error) {
	pairs, err := cmdline.Names.Split(text)
	onePair := strings.Count(text, "=") == 1 && !strings.ContainsAny(text, "\r\n")
	if text == "" || (onePair && len(pairs) != 1) {
		return []string{text}, nil
	}
	if err != nil || strings.Contains(text, `"`) { // spaces within quotes are meant
		return pairs, err
	}
	for i, pair := range pairs {
		if name, value, found := strings.Cut(pair, "="); found {
			pairs[i] = strings.TrimSpace(name) + "=" + strings.TrimSpace(value)
		}
	}
	return pairs, nil
}
