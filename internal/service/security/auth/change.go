package auth

import "github.com/tidemark-io/tidemark/internal/service/security/quota"

// Change is a set of changes to users, ACLs and quotas. Applying one twice has the effect of applying it once.
type Change struct {
	CreateACLs, DeleteACLs []ACL
	SetCredentials         []Credential
	DeleteCredentials      []CredentialID
	SuperUsers             []string // user names that become exempt from ACLs until their last credential is deleted
	Quotas                 []quota.Change
}

// Empty reports whether nothing changes.
func (c Change) Empty() bool {
	return len(c.CreateACLs)+len(c.DeleteACLs)+len(c.SetCredentials)+len(c.DeleteCredentials)+len(c.SuperUsers)+len(c.Quotas) == 0
}
