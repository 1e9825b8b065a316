package console

import (
	"slices"

	"github.com/tidemark-io/tidemark/internal/listener/registryapi"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// An answer's member "may" lets the page leave out the actions that would be refused. Each action is still authorized when it is called.

// mayOnTable reports whether the caller has all of some rights on a table or view.
func (r *request) mayOnTable(table string, operations ...auth.Operation) bool {
	for _, name := range r.node.Catalog.RightsNames(table) {
		for _, op := range operations {
			if !r.session.Allowed(op, tableResource(name)) {
				return false
			}
		}
	}
	return true
}

// mayOnSomeName reports whether there is a name of a topic or table on which the caller has a right.
func (r *request) mayOnSomeName(op auth.Operation) bool {
	if r.session.Allowed(op, auth.Topic("")) { // which only the rules for all names cover
		return true
	}
	return slices.ContainsFunc(r.session.Authorizer.ACLs().ACLs(), func(acl auth.ACL) bool {
		return acl.Type == auth.TopicResource && r.session.Allowed(op, auth.Topic(acl.Name))
	})
}

func (r *request) sessionRights() object {
	return object{
		"create": r.session.Allowed(auth.Create, auth.Cluster()) || r.mayOnSomeName(auth.Create),
		"read":   r.mayOnSomeName(auth.Read), "write": r.mayOnSomeName(auth.Write),
		"alter_cluster": r.session.Allowed(auth.Alter, auth.Cluster()),
	}
}

func (r *request) viewRights(v *protocol.View) object {
	readsSources := !slices.ContainsFunc(v.Plan.Sources, func(source string) bool { return !r.mayOnTable(source, auth.Read) })
	return object{
		"pause": r.mayOnTable(v.Name, auth.Alter), "change": r.mayOnTable(v.Name, auth.Alter, auth.Write, auth.Read),
		"verify": readsSources && r.mayOnTable(v.Name, auth.Read), "delete": r.mayOnTable(v.Name, auth.Delete),
	}
}

// getSubjectRights has a route of its own, since the page gets a subject from the registry's API.
func (r *request) getSubjectRights() (any, error) {
	may := func(op auth.Operation) bool { return r.session.Allowed(op, registryapi.ResourceOf(r.name)) }
	return object{"may": object{"write": may(auth.Write), "configure": may(auth.AlterConfigs), "delete": may(auth.Delete)}}, nil
}
