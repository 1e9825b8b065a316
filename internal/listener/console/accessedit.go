package console

import (
	"cmp"
	"net/http"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

const maxPasswordBytes = 1024

func hasLogin(s *auth.Session) bool { return s != nil && s.Principal != auth.Anonymous }

// changesAccess needs a login, so that a console that is open to all gives nobody a login on the other listeners.
func changesAccess(s *auth.Session, _ string) error {
	if !hasLogin(s) {
		return refusal(http.StatusForbidden, "users and ACLs can be changed only by a user who has logged in to the console")
	}
	return s.Authorize(auth.Alter, auth.Cluster())
}

// credentials returns those of the named user.
func (r *request) credentials() ([]kadm.CredInfo, error) {
	if r.name == "" {
		return nil, invalid("the parameter name is missing")
	}
	users, err := r.admin.DescribeUserSCRAMs(r.ctx)
	return users[r.name].CredInfos, err
}

// alterCredential changes credentials of the named user.
func (r *request) alterCredential(remove []kadm.DeleteSCRAM, set []kadm.UpsertSCRAM) error {
	results, err := r.admin.AlterUserSCRAMs(r.ctx, remove, set)
	return explained(cmp.Or(err, results[r.name].Err), results[r.name].ErrMessage)
}

func (r *request) createUser() (any, error) {
	existing, err := r.credentials()
	switch {
	case err != nil:
		return nil, err
	case len(existing) > 0:
		return nil, refusal(http.StatusConflict, "user %q exists already", r.name)
	case strings.Contains(r.name, ":"):
		return nil, invalid(`a user name has no colon: give it without "User:"`)
	}
	return r.setPassword("create user")
}

func (r *request) changePassword() (any, error) {
	if _, err := r.existingCredentials(); err != nil {
		return nil, err
	}
	return r.setPassword("change password")
}

func (r *request) existingCredentials() ([]kadm.CredInfo, error) {
	existing, err := r.credentials()
	if err == nil && len(existing) == 0 {
		err = refusal(http.StatusNotFound, "there is no user %q", r.name)
	}
	return existing, err
}

func (r *request) setPassword(action string) (any, error) {
	var body struct {
		Password string `json:"password"`
	}
	if err := r.decode(&body); err != nil {
		return nil, err
	}
	if body.Password == "" || len(body.Password) > maxPasswordBytes || strings.ContainsAny(body.Password, "\r\n\x00") {
		return nil, invalid("a password is one line of 1 to %d bytes", maxPasswordBytes)
	}
	r.audit(action, "")
	for _, m := range []kadm.ScramMechanism{kadm.ScramSha256, kadm.ScramSha512} {
		set := kadm.UpsertSCRAM{User: r.name, Mechanism: m, Iterations: auth.MinIterations, Password: body.Password}
		if err := r.alterCredential(nil, []kadm.UpsertSCRAM{set}); err != nil {
			return nil, err
		}
	}
	return object{"name": r.name}, nil
}

func (r *request) deleteUser() (any, error) {
	if err := r.confirmed(); err != nil {
		return nil, err
	}
	if r.name == r.session.UserName() {
		return nil, invalid("you cannot delete the user that you are logged in as")
	}
	existing, err := r.existingCredentials()
	if err != nil {
		return nil, err
	}
	r.audit("delete user", "")
	var all []kadm.DeleteSCRAM // at once, so that a refusal leaves each
	for _, credential := range existing {
		all = append(all, kadm.DeleteSCRAM{User: r.name, Mechanism: credential.Mechanism})
	}
	if err := r.alterCredential(all, nil); err != nil {
		return nil, err
	}
	return object{"name": r.name}, nil
}

// decodeACL reads one ACL in the words of getAccess. It admits no word that would match several.
func (r *request) decodeACL() (auth.ACL, error) {
	var body struct {
		Principal  string                      `json:"principal"`
		Host       string                      `json:"host"`
		Permission kmsg.ACLPermissionType      `json:"permission"`
		Operation  kmsg.ACLOperation           `json:"operation"`
		Resource   kmsg.ACLResourceType        `json:"resource"`
		Name       string                      `json:"name"`
		Pattern    kmsg.ACLResourcePatternType `json:"pattern"`
	}
	if err := r.decode(&body); err != nil {
		return auth.ACL{}, err
	}
	acl := auth.ACL{
		Type: auth.ResourceType(body.Resource), Name: body.Name, Pattern: cmp.Or(auth.PatternType(body.Pattern), auth.Literal),
		Principal: body.Principal, Host: cmp.Or(body.Host, auth.Wildcard),
		Operation: auth.Operation(body.Operation), Permission: auth.Permission(body.Permission),
	}
	if err := acl.Validate(); err != nil {
		return acl, invalid("%v", err)
	}
	return acl, nil
}

func kafkaError(code int16, message *string) error {
	if message == nil {
		return kerr.ErrorForCode(code)
	}
	return explained(kerr.ErrorForCode(code), *message)
}

func (r *request) createACL() (any, error) {
	acl, err := r.decodeACL()
	if err != nil {
		return nil, err
	}
	if acl.Operation != auth.All && !slices.Contains(acl.Type.Operations(), acl.Operation) {
		return nil, invalid("%s is no operation on a resource of type %s, which has %v", acl.Operation, acl.Type, acl.Type.Operations())
	}
	create := kmsg.NewPtrCreateACLsRequest()
	create.Creations = []kmsg.CreateACLsRequestCreation{{
		ResourceType: kmsg.ACLResourceType(acl.Type), ResourceName: acl.Name, ResourcePatternType: kmsg.ACLResourcePatternType(acl.Pattern),
		Principal: acl.Principal, Host: acl.Host, Operation: kmsg.ACLOperation(acl.Operation), PermissionType: kmsg.ACLPermissionType(acl.Permission),
	}}
	r.audit("create ACL", acl.String())
	created, err := create.RequestWith(r.ctx, r.kafka)
	if err != nil {
		return nil, err
	}
	return object{}, kafkaError(created.Results[0].ErrorCode, created.Results[0].ErrorMessage)
}

func (r *request) deleteACL() (any, error) {
	acl, err := r.decodeACL()
	if err != nil {
		return nil, err
	}
	remove := kmsg.NewPtrDeleteACLsRequest()
	remove.Filters = []kmsg.DeleteACLsRequestFilter{{
		ResourceType: kmsg.ACLResourceType(acl.Type), ResourceName: &acl.Name, ResourcePatternType: kmsg.ACLResourcePatternType(acl.Pattern),
		Principal: &acl.Principal, Host: &acl.Host, Operation: kmsg.ACLOperation(acl.Operation), PermissionType: kmsg.ACLPermissionType(acl.Permission),
	}}
	r.audit("delete ACL", acl.String())
	removed, err := remove.RequestWith(r.ctx, r.kafka)
	if err != nil {
		return nil, err
	}
	result := removed.Results[0]
	if err := kafkaError(result.ErrorCode, result.ErrorMessage); err != nil {
		return nil, err
	}
	if len(result.MatchingACLs) == 0 {
		return nil, refusal(http.StatusNotFound, "there is no such ACL")
	}
	return object{}, kafkaError(result.MatchingACLs[0].ErrorCode, result.MatchingACLs[0].ErrorMessage)
}
