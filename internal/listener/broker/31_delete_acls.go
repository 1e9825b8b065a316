package broker

import (
	"cmp"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// # DeleteAcls (31): versions 1-3
//
// Deletes the ACLs that match filters, and lists those of each filter.
//
//	v2  flexible
//	v3  resource type User
//
// Errors of a filter: SECURITY_DISABLED, CLUSTER_AUTHORIZATION_FAILED; INVALID_REQUEST for an unknown value or too many matches.
func deleteACLsAPI() api {
	return api{
		key: 31, name: "DeleteAcls", min: 1, max: 3, served: 1, flexible: 2,
		shape:  shape{list(400, aclShape()...)},
		access: access{inHandler: true},
		handle: decoding(kmsg.NewPtrDeleteACLsRequest, (*call).deleteACLs),
	}
}

// maxDeletedACLs bounds the answer, in which every filter may repeat every ACL.
const maxDeletedACLs = 100_000

func (c *call) deleteACLs(req *kmsg.DeleteACLsRequest) (answer, error) {
	refused := c.mayChangeACLs()
	errs, matches := make([]error, len(req.Filters)), make([][]auth.ACL, len(req.Filters))
	var all []auth.ACL
	for i, f := range req.Filters {
		errs[i] = refused
		if refused == nil {
			matches[i], errs[i] = c.matchingACLs(f, maxDeletedACLs-len(all))
			all = append(all, matches[i]...)
		}
	}
	stored := c.changePolicy(auth.Change{DeleteACLs: unique(all, func(a auth.ACL) auth.ACL { return a })})
	resp := kmsg.NewPtrDeleteACLsResponse()
	resp.Results = make([]kmsg.DeleteACLsResponseResult, len(errs))
	for i, err := range errs {
		out := &resp.Results[i]
		if err = cmp.Or(err, stored); err != nil {
			out.ErrorCode, out.ErrorMessage = codeOf(err), message(err)
			continue
		}
		for _, a := range matches[i] {
			out.MatchingACLs = append(out.MatchingACLs, kmsg.DeleteACLsResponseResultMatchingACL{
				ResourceType: kmsg.ACLResourceType(a.Type), ResourceName: a.Name, ResourcePatternType: kmsg.ACLResourcePatternType(a.Pattern),
				Principal: a.Principal, Host: a.Host, Operation: kmsg.ACLOperation(a.Operation), PermissionType: kmsg.ACLPermissionType(a.Permission),
			})
		}
	}
	return c.reply(resp), nil
}

func (c *call) matchingACLs(f kmsg.DeleteACLsRequestFilter, limit int) (matches []auth.ACL, err error) {
	filter := auth.Filter{
		Type: auth.ResourceType(f.ResourceType), Name: f.ResourceName, Pattern: auth.PatternType(f.ResourcePatternType),
		Principal: f.Principal, Host: f.Host, Operation: auth.Operation(f.Operation), Permission: auth.Permission(f.PermissionType),
	}
	if err := filter.Validate(); err != nil {
		return nil, withCode(codeInvalidRequest, err)
	}
	for _, a := range c.server.options.Policy.ACLs().ACLs() {
		if !filter.Matches(a) {
			continue
		}
		matches = append(matches, a)
		if len(matches) > limit {
			return nil, &codedError{codeInvalidRequest, "The filters of one request match too many ACLs."}
		}
	}
	return matches, nil
}
