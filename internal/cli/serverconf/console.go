package serverconf

import (
	"strings"

	"github.com/tidemark-io/tidemark/config"
	"github.com/tidemark-io/tidemark/node"
)

func console(c config.Console) node.ConsoleConfig {
	result := node.ConsoleConfig{Disabled: !c.Enabled}
	if c.Hosts != "" {
		result.Hosts = strings.Split(strings.ReplaceAll(c.Hosts, " ", ""), ",")
	}
	return result
}
