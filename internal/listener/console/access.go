package console

import (
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/userlist"
)

func (r *request) getAccess() (any, error) {
	users, err := userlist.Fetch(r.ctx, r.kafka)
	r.tolerate("users", err)
	everything := kadm.NewACLs().AnyResource().ResourcePatternType(kadm.ACLPatternAny).Operations().Allow().AllowHosts().Deny().DenyHosts()
	results, err := r.admin.DescribeACLs(r.ctx, everything)
	r.tolerate("ACLs", err)
	acls := []object{}
	word := func(s fmt.Stringer) string { return strings.ReplaceAll(strings.ToLower(s.String()), "_", "-") }
	enforced := true
	for _, result := range results {
		if errors.Is(result.Err, kerr.SecurityDisabled) {
			enforced = false
		} else {
			r.tolerate("ACLs", result.Err)
		}
		for _, a := range sorted(result.Described, func(a kadm.DescribedACL) string { return a.Principal + " " + a.Name + " " + a.Operation.String() }) {
			acls = append(acls, object{
				"principal": a.Principal, "host": a.Host, "permission": word(a.Permission), "operation": word(a.Operation),
				"resource": word(a.Type), "name": a.Name, "pattern": word(a.Pattern),
			})
		}
	}
	mayChange := hasLogin(r.session) && r.session.Allowed(auth.Alter, auth.Cluster())
	return object{"users": users, "acls": acls, "may": object{"users": mayChange, "acls": mayChange && enforced}}, nil
}
