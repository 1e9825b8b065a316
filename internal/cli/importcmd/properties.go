package importcmd

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/node/config"
)

// property is a setting of server.properties. An import carries none over.
type property struct {
	Name string `json:"name"`
	// Value is given only for a setting that the server has under the same name: others may hold passwords.
	Value string `json:"value,omitempty"`
	// Flag is the counterpart among the flags of 'tidemark serve', or empty if there is none.
	Flag string `json:"flag,omitempty"`
}

// describeProperties returns the settings in the order of their names.
func describeProperties(properties map[string]string) []property {
	keys := config.Definitions()
	described := []property{}
	for _, name := range slices.Sorted(maps.Keys(properties)) {
		p := property{Name: name}
		if slices.ContainsFunc(keys, func(d config.Definition) bool { return d.Key == name }) {
			p.Flag = "--" + name
			if !mayBeSecret(name) {
				p.Value = properties[name]
			}
		} else if ours := config.FromKafka(name); ours != "" {
			p.Flag = "--" + strings.TrimSuffix(ours, "=VALUE")
		}
		described = append(described, p)
	}
	return described
}

func mayBeSecret(name string) bool {
	return slices.ContainsFunc([]string{"password", "secret", "jaas", ".key"}, func(word string) bool { return strings.Contains(name, word) })
}

func printProperties(w io.Writer, properties []property) {
	if len(properties) == 0 {
		return
	}
	fmt.Fprintln(w, "\nThe settings of server.properties are not carried over:")
	for _, p := range properties {
		advice := "'tidemark serve' has no setting of this name"
		switch {
		case p.Value != "":
			advice = "keep it with " + p.Flag + " " + render.Text(p.Value)
		case p.Flag != "":
			advice = "see " + p.Flag
		}
		fmt.Fprintf(w, "  %s: %s\n", render.Text(p.Name), advice)
	}
}
