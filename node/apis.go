package node

import "github.com/tidemark-io/tidemark/admin"

// newAPIs returns the REST services of the HTTP listener. Each gets its handler from the step that opens its subsystem.
func (n *Node) newAPIs() []*admin.API {
	var apis []*admin.API
	return apis
}
