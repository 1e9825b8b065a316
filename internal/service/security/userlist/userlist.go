// Package userlist lists the users of a cluster over the Kafka protocol.
package userlist

import (
	"context"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// User is a user who has a password.
type User struct {
	Name       string   `json:"name"`
	Mechanisms []string `json:"mechanisms"`
	Super      bool     `json:"super"` // always false from a server that does not mark super users
}

// Fetch returns all users in the order of their names. The list is never nil.
func Fetch(ctx context.Context, client kmsg.Requestor) ([]User, error) {
	users := []User{}
	resp, err := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest().RequestWith(ctx, client)
	if err != nil {
		return users, err
	}
	for _, r := range resp.Results {
		u := User{Name: r.User, Mechanisms: []string{}}
		for _, c := range r.CredentialInfos {
			u.Mechanisms = append(u.Mechanisms, auth.SCRAM(c.Mechanism).String())
		}
		r.UnknownTags.Each(func(tag uint32, _ []byte) { u.Super = u.Super || tag == kafkaext.SuperUserTag })
		users = append(users, u)
	}
	slices.SortFunc(users, func(a, b User) int { return strings.Compare(a.Name, b.Name) })
	return users, kerr.ErrorForCode(resp.ErrorCode)
}
