package clustercmd

import (
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/base/cmdline"
	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// newGrant returns `acl allow` or `acl deny`.
func newGrant(client *kclient.Flags, permission auth.Permission) *cobra.Command {
	verb := strings.ToLower(permission.String())
	c := &cobra.Command{
		Use:   verb + " USER OPERATIONS",
		Short: permission.String() + " a user operations on resources",
		Long: permission.String() + " a user, or '*' for everyone, operations on each resource that they apply to. OPERATIONS, separated by commas, are\n" +
			operationNames + ".",
		Example: "  tidemark acl " + verb + " alice read --topic orders --group billing\n  tidemark acl " + verb + " etl all --table 'sales.*'",
		Args:    cli.Exactly("USER", "OPERATIONS"),
	}
	return runs(c, func(c *cobra.Command, s selection) (created []auth.ACL, err error) {
		acls, err := s.expand(permission)
		if err != nil {
			return nil, cli.Usagef(c, "%v", err)
		}
		if user := strings.TrimPrefix(s.principal, "User:"); looksMistyped(user) {
			cli.Warnf(c, "this applies only to a user whose name is exactly %q", user)
		}
		for _, p := range s.patterns {
			if items, _ := cmdline.Names.Split(p.name); len(items) > 1 { // groups and transactional ids may hold any character
				cli.Warnf(c, "%q is taken as one name; repeat the flag for several", p.name)
			}
		}
		req := kmsg.NewPtrCreateACLsRequest()
		for _, a := range acls {
			req.Creations = append(req.Creations, kmsg.CreateACLsRequestCreation{
				ResourceType: kmsg.ACLResourceType(a.Type), ResourceName: a.Name, ResourcePatternType: kmsg.ACLResourcePatternType(a.Pattern),
				Principal: a.Principal, Host: a.Host, Operation: kmsg.ACLOperation(a.Operation), PermissionType: kmsg.ACLPermissionType(a.Permission),
			})
		}
		resp, err := kclient.Request[*kmsg.CreateACLsResponse](c.Context(), client, req)
		if err != nil {
			return nil, err
		}
		return succeeded(acls, resp.Results, func(r kmsg.CreateACLsResponseResult) error { return kclient.CodeError(r.ErrorCode, r.ErrorMessage) })
	})
}

// looksMistyped reports whether a user name, though possible, was more likely meant as another name, a group or a prefix.
func looksMistyped(user string) bool {
	kind, _, typed := strings.Cut(strings.ToLower(user), ":")
	return (typed && (kind == "user" || kind == "group")) || user != strings.TrimSpace(user) || (user != auth.Wildcard && strings.HasSuffix(user, "*"))
}
