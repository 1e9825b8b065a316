package broker

import (
	"cmp"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// # CreateAcls (30): versions 1-3
//
// Stores ACLs. They are durable and in force on this node before the answer is sent. Creating one that exists succeeds.
//
//	v2  flexible
//	v3  resource type User
//
// Errors of an ACL: SECURITY_DISABLED, CLUSTER_AUTHORIZATION_FAILED, INVALID_REQUEST.
func createACLsAPI() api {
	return api{
		key: 30, name: "CreateAcls", min: 1, max: 3, served: 1, flexible: 2,
		shape:  shape{list(800, aclShape()...)},
		access: access{inHandler: true},
		handle: decoding(kmsg.NewPtrCreateACLsRequest, (*call).createACLs),
	}
}

func (c *call) createACLs(req *kmsg.CreateACLsRequest) (answer, error) {
	refused := c.mayChangeACLs()
	errs := make([]error, len(req.Creations))
	var change auth.Change
	for i, r := range req.Creations {
		a := auth.ACL{
			Type: auth.ResourceType(r.ResourceType), Name: r.ResourceName, Pattern: auth.PatternType(r.ResourcePatternType),
			Principal: r.Principal, Host: r.Host, Operation: auth.Operation(r.Operation), Permission: auth.Permission(r.PermissionType),
		}
		if errs[i] = cmp.Or(refused, withCode(codeInvalidRequest, a.Validate())); errs[i] == nil {
			change.CreateACLs = append(change.CreateACLs, a)
		}
	}
	stored := c.changePolicy(change)
	resp := kmsg.NewPtrCreateACLsResponse()
	for _, err := range errs {
		err = cmp.Or(err, stored)
		resp.Results = append(resp.Results, kmsg.CreateACLsResponseResult{ErrorCode: codeOf(err), ErrorMessage: message(err)})
	}
	return c.reply(resp), nil
}
