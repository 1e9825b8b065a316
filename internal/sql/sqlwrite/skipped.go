package sqlwrite

import (
	"context"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/base/warning"
)

// skipped is a statement about something that the server does not have, and that no stored value depends on. It only gives this
// warning, so that a dump of PostgreSQL loads. It needs no rights.
type skipped string

func (s skipped) run(ctx context.Context, _ *Service, _ Session) error {
	warning.Add(ctx, "%s", s)
	return nil
}

// trigger is CREATE TRIGGER, on which stored values would depend.
type trigger struct{}

func (trigger) run(ctx context.Context, _ *Service, session Session) error {
	warnings, err := session.skipConstraints("triggers")
	warning.AddAll(ctx, warnings)
	return err
}

const (
	noOwners = "owners are not kept; 'tidemark acl' gives rights"
	noGrants = "GRANT has no effect; 'tidemark acl' gives rights"
)

// absentObjects are the kinds of objects whose CREATE, ALTER and DROP are skipped.
var absentObjects = []string{"sequence", "index", "extension", "function", "procedure", "aggregate", "trigger", "statistics"}

// parseSkipped reads a statement of a client of PostgreSQL. It returns nil for one that is not skipped.
func parseSkipped(p parser) *Direct {
	verb := strings.ToUpper(p.next())
	if verb == "CREATE" {
		p.take("or", "replace")
		p.takeOneOf("unlogged", "constraint")
	}
	object := strings.ToLower(p.text)
	command := verb + " " + strings.ToUpper(object)
	switch {
	case verb == "COMMENT":
		return &Direct{Command: verb, definition: skipped("comments are not kept")}
	case verb == "GRANT":
		return &Direct{Command: verb, definition: skipped(noGrants)}
	case verb == "REVOKE" && p.has("from", "public"): // which many dumps have for the schema public
		return &Direct{Command: verb, definition: skipped("REVOKE has no effect; 'tidemark acl' manages rights")}
	case verb == "REVOKE", object == "policy", object == "default" && p.has("revoke"): // whoever sends these relies on their effect
		return &Direct{Command: verb, err: unsupported("SQL cannot take rights away; 'tidemark acl' manages them")}
	case verb == "ALTER" && object == "default":
		return &Direct{Command: "ALTER DEFAULT PRIVILEGES", definition: skipped(noGrants)}
	case verb == "ALTER" && p.has("owner", "to"):
		return &Direct{Command: command, definition: skipped(noOwners)}
	case p.has("begin", "atomic"): // a query is divided at the semicolons of such a body, whose statements must not run
		return &Direct{Command: command, err: unsupported("functions with BEGIN ATOMIC are not supported")}
	case verb == "CREATE" && object == "trigger":
		return &Direct{Command: command, definition: trigger{}}
	case slices.Contains(absentObjects, object), verb == "DROP" && (object == "type" || object == "domain"):
		return &Direct{Command: command, definition: skipped(command + " has no effect, since the server keeps no such objects")}
	}
	return nil
}
