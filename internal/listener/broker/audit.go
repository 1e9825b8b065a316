package broker

import (
	"fmt"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
	"github.com/tidemark-io/tidemark/internal/service/backend"
)

// audit reports an authorized action that can lose data or progress. Unless noted otherwise, callers report it before they carry
// it out: a client that hangs up, or a timeout, hides the outcome but does not stop the action. What nodes and the console ask for
// was reported where it began.
func (c *call) audit(action, name, detail string) {
	if c.session.IsNode() {
		return
	}
	c.server.events.AdminAction(backend.AdminAction{
		Connection: c.conn.info, User: c.session.UserName(), ClientID: c.clientID, Action: action, Name: name, Detail: detail,
	})
}

// auditConfigs reports a change of settings that was made or may have been. Only accepted values are shown, because a refused one
// may be a secret meant for another kind of server.
func (c *call) auditConfigs(ch *configChange, accepted bool) {
	settings := ch.keys
	if accepted {
		settings = ch.summary
	}
	resource := map[int8]string{resourceTopic: "topic", resourceBroker: "node", resourceGroup: "group"}[ch.resource]
	c.audit("configure "+resource, ch.name, strings.Join(settings, " "))
}

// lastCommit is the latest commit of a connection that came from outside a group.
type lastCommit struct {
	group string
	at    time.Time
}

// auditCommit reports a commit from outside the group, which is how tools reset offsets. Consumers that assign their own partitions
// commit in the same way, so of a steady series only the first is reported.
func (c *call) auditCommit(commit *coordinator.Commit) {
	if commit.MemberID != "" || commit.Generation >= 0 || len(commit.Offsets) == 0 {
		return
	}
	last := c.conn.lastCommit
	c.conn.lastCommit = lastCommit{commit.Group, c.arrived}
	if last.group != commit.Group || c.arrived.Sub(last.at) > time.Minute {
		first := commit.Offsets[0]
		c.audit("set offsets", commit.Group, fmt.Sprintf("%d partitions, the first %s-%d to %d", len(commit.Offsets), first.Topic, first.Partition, first.Offset))
	}
}
