package broker

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// # DescribeAcls (29): versions 1-3
//
// Lists the ACLs that match a filter, grouped by resource pattern.
//
//	v2  flexible
//	v3  resource type User
//
// Errors: CLUSTER_AUTHORIZATION_FAILED; SECURITY_DISABLED if no listener enforces ACLs; INVALID_REQUEST for an unknown value.
func describeACLsAPI() api {
	return api{
		key: 29, name: "DescribeAcls", min: 1, max: 3, served: 1, flexible: 2,
		shape:  aclShape(),
		access: access{cluster: auth.Describe},
		handle: decoding(kmsg.NewPtrDescribeACLsRequest, (*call).describeACLs),
	}
}

// aclShape is an ACL or a filter: resource type, name, pattern type, principal, host, operation and permission.
func aclShape() shape { return shape{fixed(1), text(), fixed(1), text(), text(), fixed(2)} }

func (c *call) describeACLs(req *kmsg.DescribeACLsRequest) (answer, error) {
	if !c.server.options.EnforcesACLs {
		return c.reply(errorResponse(req, errSecurityDisabled)), nil
	}
	filter := auth.Filter{
		Type: auth.ResourceType(req.ResourceType), Name: req.ResourceName, Pattern: auth.PatternType(req.ResourcePatternType),
		Principal: req.Principal, Host: req.Host, Operation: auth.Operation(req.Operation), Permission: auth.Permission(req.PermissionType),
	}
	if err := filter.Validate(); err != nil {
		return c.reply(errorResponse(req, withCode(codeInvalidRequest, err))), nil
	}
	resp := kmsg.NewPtrDescribeACLsResponse()
	positions := map[auth.ACL]int{} // in resp.Resources, by pattern
	for _, a := range c.server.options.Policy.ACLs().ACLs() {
		if !filter.Matches(a) {
			continue
		}
		pattern := auth.ACL{Type: a.Type, Name: a.Name, Pattern: a.Pattern}
		if _, ok := positions[pattern]; !ok {
			positions[pattern] = len(resp.Resources)
			resp.Resources = append(resp.Resources, kmsg.DescribeACLsResponseResource{
				ResourceType: kmsg.ACLResourceType(a.Type), ResourceName: a.Name, ResourcePatternType: kmsg.ACLResourcePatternType(a.Pattern),
			})
		}
		r := &resp.Resources[positions[pattern]]
		r.ACLs = append(r.ACLs, kmsg.DescribeACLsResponseResourceACL{
			Principal: a.Principal, Host: a.Host, Operation: kmsg.ACLOperation(a.Operation), PermissionType: kmsg.ACLPermissionType(a.Permission),
		})
	}
	return c.reply(resp), nil
}
