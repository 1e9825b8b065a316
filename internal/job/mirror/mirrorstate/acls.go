package mirrorstate

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

const commandsPerEntry = 100

// createdACL is an ACL that a mirror created, and may therefore delete.
type createdACL struct {
	Record
	ACL auth.ACL `json:"acl"`
}

func aclPrefix(mirror string) string { return "mirror/acls/" + mirror + "/" }

func aclKey(mirror string, a auth.ACL) string {
	return fmt.Sprintf("%s%x", aclPrefix(mirror), sha256.Sum256(fmt.Appendf(nil, "%d %d %d %d %q %q %q",
		a.Type, a.Pattern, a.Operation, a.Permission, a.Name, a.Principal, a.Host)))
}

// ACLs returns those that a mirror created.
func ACLs(view *meta.State, mirror string) (all []auth.ACL, err error) {
	records, err := list[createdACL](view, aclPrefix(mirror))
	for _, r := range records {
		all = append(all, r.ACL)
	}
	return all, err
}

// RememberACLs durably adds to [ACLs].
func RememberACLs(ctx context.Context, log *meta.Log, mirror string, acls []auth.ACL) error {
	return proposeEach(ctx, log, acls, func(a auth.ACL) meta.Command {
		return jobrecord.Put(aclKey(mirror, a), createdACL{ACL: a})
	})
}

// ForgetACLs durably removes from [ACLs].
func ForgetACLs(ctx context.Context, log *meta.Log, mirror string, acls []auth.ACL) error {
	return proposeEach(ctx, log, acls, func(a auth.ACL) meta.Command { return meta.DeleteKv{Key: aclKey(mirror, a)} })
}

func proposeEach[T any](ctx context.Context, log *meta.Log, items []T, command func(T) meta.Command) error {
	for chunk := range slices.Chunk(items, commandsPerEntry) {
		var commands []meta.Command
		for _, a := range chunk {
			commands = append(commands, command(a))
		}
		if _, err := log.Propose(ctx, commands...); err != nil {
			return err
		}
	}
	return nil
}
