package config

import (
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/service/backend"
)

// Describe lists the settings for Kafka's DescribeConfigs, with the values in force: the keys with a dot in their name, and diskless.
func (s Server) Describe() []backend.ServerConfig {
	var all []backend.ServerConfig
	for _, k := range table {
		if !isDescribed(k.Key) {
			continue
		}
		c := backend.ServerConfig{Value: k.show(&s), Default: k.Default, Type: topicconfig.String}
		if k.describe != nil {
			c = k.describe(s)
		}
		c.Name, c.Doc = k.Key, k.Doc
		all = append(all, c)
	}
	return all
}

// undescribed are the keys of security, which clients have no need to know, and those that are described otherwise: node.id by the
// node, and message.max.bytes as a default of topics.
var undescribed = append(securityKeys(), *find("node.id"), *find("message.max.bytes"))

func isDescribed(name string) bool {
	isLeftOut := slices.ContainsFunc(undescribed, func(k key) bool { return k.Key == name })
	return !isLeftOut && (strings.Contains(name, ".") || name == "diskless")
}
