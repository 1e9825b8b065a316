package command

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tidemark-io/tidemark/internal/cli"
)

// selectingFlags name what a command reads or changes. Where one takes a single value, using only the last of several would
// leave out a part of what was asked for.
var selectingFlags = []string{
	"client-id", "cluster", "database", "epoch", "first-offset", "group", "keys", "node", "partition", "schema", "sheet", "table", "topic",
}

// checkRepeatedFlags looks for values that a later one would replace without a word: of a flag that takes one value, or of one
// name in a list of NAME=VALUE. It refuses those of selectingFlags. Of the others it warns, since scripts override their defaults
// that way. Other mistakes are left to cobra.
func checkRepeatedFlags(root *cobra.Command, args []string) (refusal error) {
	c, rest, err := root.Find(args)
	if err != nil || c == root {
		return nil
	}
	c.InitDefaultHelpFlag() // which also adds the flags of its parents
	given := map[string]string{}
	_ = c.Flags().ParseAll(rest, func(f *pflag.Flag, text string) error {
		for _, s := range settingsOf(f, text) {
			name, value := s.name, s.value
			before, repeated := given[name]
			given[name] = value
			switch {
			case !repeated || before == value:
			case slices.Contains(selectingFlags, name):
				refusal = cli.Usagef(c, "--%s takes one value here, and was given %q and %q", name, before, value)
			default: // without the values, which may be secrets
				cli.Warnf(c, "--%s was given more than once; the last value is used", name)
			}
		}
		return nil
	})
	return refusal
}

// setting is what an occurrence of a flag sets, under a name that another occurrence would share.
type setting struct{ name, value string }

func settingsOf(f *pflag.Flag, text string) (settings []setting) {
	_, list := f.Value.(pflag.SliceValue)
	var pairs []string
	switch kind := f.Value.Type(); {
	case kind == "count", list && (f.Name == "header" || f.Name == "partition"): // every occurrence counts
	case strings.Contains(kind, "=") && list:
		pairs = []string{text}
	case strings.Contains(kind, "="), kind == "stringToString":
		pairs, _ = cli.Pairs(text) // the flag reports the error
	case !list:
		return []setting{{f.Name, text}}
	}
	for _, pair := range pairs {
		name, value, _ := strings.Cut(pair, "=")
		settings = append(settings, setting{f.Name + " " + name, value})
	}
	return settings
}
