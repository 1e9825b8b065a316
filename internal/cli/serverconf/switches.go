package serverconf

import (
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/node/config"
)

// CompleteSwitches returns a command line in which each boolean setting that is given without a value, such as
// --store.shared, has the value true. The flag parser cannot accept both that and "--store.shared false" by itself.
func CompleteSwitches(args []string) []string {
	switches := map[string]bool{}
	for _, d := range config.Definitions() {
		switches["--"+d.Key] = d.Kind == config.Bool && d.Key != insecureKey
	}
	args = slices.Clone(args)
	for i, arg := range args {
		if arg == "--" {
			break
		}
		hasValue := i+1 < len(args) && !strings.HasPrefix(args[i+1], "-")
		if switches[arg] && !hasValue {
			args[i] += "=true"
		}
	}
	return args
}
