package serverconf

import (
	"github.com/tidemark-io/tidemark/internal/base/cmdline"
	"github.com/tidemark-io/tidemark/internal/node"
	"github.com/tidemark-io/tidemark/internal/node/config"
)

func console(c config.Console) node.ConsoleConfig {
	return node.ConsoleConfig{Disabled: !c.Enabled, Hosts: itemsOf(c.Hosts, cmdline.Words)}
}

// itemsOf splits a setting that is a list. Where its quotes are unbalanced, they count as ordinary characters.
func itemsOf(text string, syntax cmdline.Syntax) []string {
	items, err := syntax.Split(text)
	if err != nil {
		return splitList(text, ",")
	}
	return items
}
