package clustercmd

import (
	"errors"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

func newACLDelete(client *kclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use:     "delete [USER [OPERATIONS]]",
		Short:   "Delete ACLs",
		Long:    "Delete the ACLs that 'tidemark acl list' shows for the same arguments. Without --execute they are only listed.",
		Example: "  tidemark acl delete alice write --topic orders --execute\n  tidemark acl delete alice --permission deny --execute",
	}
	execute := c.Flags().Bool("execute", false, cli.ExecuteHelp)
	var permission string
	permissions := []string{"any", "allow", "deny"}
	cli.AddWordFlag(c, &permission, "permission", "", "only ACLs with this permission", permissions...)
	c.PostRunE = func(c *cobra.Command, _ []string) error { return cli.DryRunNote(c, *execute, "deleted") }
	return runs(c, func(c *cobra.Command, s selection) ([]auth.ACL, error) {
		if !slices.Contains(permissions, permission) {
			return nil, cli.Usagef(c, "--permission is any, allow or deny, not %q", permission)
		}
		acls, err := find(c.Context(), client, s)
		acls = slices.DeleteFunc(acls, func(a auth.ACL) bool {
			return permission != "any" && !strings.EqualFold(permission, a.Permission.String())
		})
		if err == nil && len(acls) == 0 {
			err = errors.New("no ACL matches; 'tidemark acl list' shows what there is")
		}
		if err != nil || !*execute {
			return acls, err
		}
		req := kmsg.NewPtrDeleteACLsRequest()
		for _, a := range acls {
			req.Filters = append(req.Filters, kmsg.DeleteACLsRequestFilter{
				ResourceType: kmsg.ACLResourceType(a.Type), ResourceName: &a.Name, ResourcePatternType: kmsg.ACLResourcePatternType(a.Pattern),
				Principal: &a.Principal, Host: &a.Host, Operation: kmsg.ACLOperation(a.Operation), PermissionType: kmsg.ACLPermissionType(a.Permission),
			})
		}
		resp, err := kclient.Request[*kmsg.DeleteACLsResponse](c.Context(), client, req)
		if err != nil {
			return nil, err
		}
		return succeeded(acls, resp.Results, func(r kmsg.DeleteACLsResponseResult) error { return kclient.CodeError(r.ErrorCode, r.ErrorMessage) })
	})
}
