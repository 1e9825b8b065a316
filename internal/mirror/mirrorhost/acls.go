package mirrorhost

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/mirror/mirrorstate"
	"github.com/tidemark-io/tidemark/internal/security/auth"
)

// syncACLs creates the source's ACLs here, and deletes those that it created once the source no longer has them.
func (w *worker) syncACLs(ctx context.Context) error {
	if !w.Spec.ACLs {
		return nil
	}
	wanted, err := w.sourceACLs(ctx)
	if err != nil {
		return fmt.Errorf("reading the source's ACLs: %w", err)
	}
	log := w.host.Meta
	created, err := mirrorstate.ACLs(log.View(), w.Name)
	if err != nil {
		return err
	}
	var change auth.Change
	for _, a := range created {
		if !wanted[a] {
			change.DeleteACLs = append(change.DeleteACLs, a)
		}
	}
	for _, a := range w.host.Policy.ACLs().ACLs() {
		delete(wanted, a)
	}
	for a := range wanted {
		change.CreateACLs = append(change.CreateACLs, a)
	}
	if change.Empty() {
		return nil
	}
	// Remembered first and forgotten last, so that a crash leaves no right that a later revocation would miss.
	if err := mirrorstate.RememberACLs(ctx, log, w.Name, change.CreateACLs); err != nil {
		return err
	}
	if err := w.host.Policy.Apply(ctx, "mirror "+w.Name, change); err != nil {
		return fmt.Errorf("storing the source's ACLs: %w", err)
	}
	return mirrorstate.ForgetACLs(ctx, log, w.Name, change.DeleteACLs)
}

// sourceACLs leaves out those on the cluster: the source's administrators are not this cluster's.
func (w *worker) sourceACLs(ctx context.Context) (map[auth.ACL]bool, error) {
	req := kmsg.NewPtrDescribeACLsRequest()
	req.ResourceType, req.ResourcePatternType = kmsg.ACLResourceTypeAny, kmsg.ACLResourcePatternTypeAny
	req.Operation, req.PermissionType = kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
	resp, err := req.RequestWith(ctx, w.source)
	if err != nil {
		return nil, err
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return nil, err
	}
	all := map[auth.ACL]bool{}
	for _, r := range resp.Resources {
		kind := auth.ResourceType(r.ResourceType)
		if !slices.Contains([]auth.ResourceType{auth.TopicResource, auth.GroupResource, auth.TransactionalIDResource}, kind) {
			continue
		}
		for _, entry := range r.ACLs {
			a := auth.ACL{
				Type: kind, Name: r.ResourceName, Pattern: auth.PatternType(r.ResourcePatternType), Principal: entry.Principal,
				Host: entry.Host, Operation: auth.Operation(entry.Operation), Permission: auth.Permission(entry.PermissionType),
			}
			if err := a.Validate(); err != nil { // it may be a denial, without which the others allow too much
				return nil, fmt.Errorf("%s: %w", a, err)
			}
			all[a] = true
		}
	}
	return all, nil
}
