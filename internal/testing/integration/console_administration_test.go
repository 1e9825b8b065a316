package integration

import (
	"strings"
	"testing"

	"github.com/tidemark-io/tidemark/internal/node"
)

const passwordBody = `{"password":"` + password + `"}`

func TestConsole_UsersAndACLsAreEdited(t *testing.T) {
	n := openConsole(t, func(c *node.Config) { secured(c); c.HTTP = c.Kafka[0].Listen }).node
	admin, carol := caller{t, n, "admin"}, caller{t, n, "carol"}
	admin.expect(400, "POST user?name=carol", `{"password":""}`)
	admin.expect(400, "POST user?name=User:carol", passwordBody)
	admin.expect(404, "PATCH user?name=carol", passwordBody)
	admin.expect(200, "POST user?name=carol", passwordBody)
	admin.expect(409, "POST user?name=carol", passwordBody)
	carol.expect(403, "POST topic?name=t", `{}`)
	carol.expect(403, "POST /registry/subjects/t-value/versions", `{"schema":"\"int\""}`)

	const acl = `{"principal":"User:carol","permission":"allow","operation":"all","resource":"topic","name":"t","pattern":"prefixed"}`
	admin.expect(400, "POST acl", strings.Replace(acl, `"all"`, `"idempotent-write"`, 1))
	admin.expect(200, "POST acl", acl)
	carol.expect(200, "POST topic?name=t", `{}`)
	carol.expect(200, "POST /registry/subjects/t-value/versions", `{"schema":"\"int\""}`)
	admin.expect(400, "DELETE acl", strings.Replace(acl, `"all"`, `"any"`, 1))
	admin.expect(404, "DELETE acl", strings.Replace(acl, "prefixed", "literal", 1))
	admin.expect(200, "DELETE acl", acl)
	carol.expect(403, "GET topic?name=t", "")

	admin.expect(200, "PATCH user?name=carol", `{"password":"another"}`)
	carol.expect(401, "GET session", "")
	admin.expect(400, "DELETE user?name=carol", "")
	admin.expect(400, "DELETE user?name=admin&confirm=admin", "")
	admin.expect(200, "DELETE user?name=carol&confirm=carol", "")
	admin.has("GET access", "", "[users.#.name,acls]", `[["admin"],[]]`)
}

func TestConsole_AConsoleWithoutALoginMakesNoUsers(t *testing.T) {
	c := openConsole(t, func(c *node.Config) { secured(c); c.Console.Hosts = []string{"127.0.0.1"} })
	c.has("GET access", "", "may", `{"acls":false,"users":false}`)
	c.expect(403, "PATCH user?name=admin", passwordBody)
}

func TestConsole_PartitionsAreAddedAndAGroupIsDeleted(t *testing.T) {
	c := openConsole(t, nil)
	c.expect(200, "POST topic?name=t", `{"partitions":2}`)
	for _, body := range []string{`{}`, `{"partitions":1}`, `{"partitions":2}`} {
		c.expect(400, "POST topic/partitions?name=t", body)
	}
	c.expect(404, "POST topic/partitions?name=absent", `{"partitions":3}`)
	c.expect(200, "POST topic/partitions?name=t", `{"partitions":3}`)
	c.has("GET topic?name=t", "", "topic.partitions", "3")

	c.commit(c.kafka(), "g", "t", 0)
	c.expect(400, "DELETE group?name=g", "")
	c.expect(200, "DELETE group?name=g&confirm=g", "")
	c.expect(404, "DELETE group?name=g&confirm=g", "")
}
