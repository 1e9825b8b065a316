package broker

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/service/backend"
)

// knownRack returns the rack of a node that a name stands for, or "". Frameworks append to a client id, as Spring Kafka appends "-1".
// So the name may go on after a separator, and the longest rack counts.
func knownRack(name string, nodes []backend.Node) (rack string) {
	for _, n := range nodes {
		rest, found := strings.CutPrefix(name, n.Rack)
		next, _ := utf8.DecodeRuneInString(rest)
		if found && !unicode.IsLetter(next) && !unicode.IsDigit(next) && len(n.Rack) > len(rack) {
			rack = n.Rack
		}
	}
	return rack
}

// learnRack keeps the rack of the consumer or follower that sent a fetch.
func (c *conn) learnRack(req *kmsg.FetchRequest) {
	c.follower = req.ReplicaState.ID >= 0
	if req.Rack != "" && req.Rack != c.rack {
		c.rack = strings.Clone(req.Rack)
	}
	if !c.follower || c.rackLookedUp {
		return
	}
	for _, n := range c.server.backend.Nodes(c.info.Via) {
		if n.ID == req.ReplicaState.ID {
			c.rack = n.Rack
			c.rackLookedUp = true
		}
	}
}
