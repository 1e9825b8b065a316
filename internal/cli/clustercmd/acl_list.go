package clustercmd

import (
	"context"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

func newACLList(client *kclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use:     "list [USER [OPERATIONS]]",
		Short:   "List ACLs",
		Long:    "List all ACLs, or those that name exactly the given user, operations, resources and hosts.",
		Example: "  tidemark acl list\n  tidemark acl list alice --topic orders",
	}
	return runs(c, func(c *cobra.Command, s selection) ([]auth.ACL, error) { return find(c.Context(), client, s) })
}

func find(ctx context.Context, client *kclient.Flags, s selection) (acls []auth.ACL, err error) {
	resp, err := kclient.Request[*kmsg.DescribeACLsResponse](ctx, client, &kmsg.DescribeACLsRequest{
		ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
		Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny,
	})
	if err != nil {
		return nil, err
	}
	for _, r := range resp.Resources {
		for _, entry := range r.ACLs {
			a := auth.ACL{
				Type: auth.ResourceType(r.ResourceType), Name: r.ResourceName, Pattern: auth.PatternType(r.ResourcePatternType),
				Principal: entry.Principal, Host: entry.Host, Operation: auth.Operation(entry.Operation), Permission: auth.Permission(entry.PermissionType),
			}
			if s.matches(a) {
				acls = append(acls, a)
			}
		}
	}
	return acls, kclient.CodeError(resp.ErrorCode, resp.ErrorMessage)
}
