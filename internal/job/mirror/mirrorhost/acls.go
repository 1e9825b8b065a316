package mirrorhost

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/job/mirror/mirrorstate"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// aclPlan is how the ACLs here follow the source's.
type aclPlan struct {
	change auth.Change
	// refused describes the ACLs that cannot be copied, and frozen the changes that are not followed because of a promotion.
	refused, frozen findings
}

const aclPart = "ACLs"

// aclFinding concerns one topic if the ACL names only that.
func aclFinding(s severity, a auth.ACL, format string, args ...any) finding {
	topic := everyTopic
	if a.Type == auth.TopicResource && a.Pattern == auth.Literal && a.Name != auth.Wildcard {
		topic = a.Name
	}
	return finding{part: aclPart, topic: topic, severity: s, text: fmt.Sprintf(format, args...)}
}

// planACLs plans to create the source's ACLs that are not present here, and to delete those that the mirror created and the source
// no longer has.
func planACLs(source, created, present []auth.ACL, promoted []string) aclPlan {
	var plan aclPlan
	var valid, refusedDenials []auth.ACL
	for _, a := range source {
		err := a.Validate()
		if err == nil {
			valid = append(valid, a)
			continue
		}
		plan.refused = append(plan.refused, aclFinding(notice, a, "the ACL %s is not copied: %v", a, err))
		if a.Permission == auth.Deny {
			refusedDenials = append(refusedDenials, a)
		}
	}
	inSource := setOf(valid)
	isHere := setOf(present)
	for _, a := range valid {
		switch {
		case isHere[a]:
		case a.Permission == auth.Allow && slices.ContainsFunc(refusedDenials, func(denial auth.ACL) bool { return overlap(a, denial) }):
			plan.refused = append(plan.refused, aclFinding(notice, a, "the ACL %s is not copied, because a denial that limits it is not", a))
		case affectsPromoted(a, a.Permission == auth.Deny, promoted):
			plan.frozen = append(plan.frozen, aclFinding(notice, a, "the source's ACL %s is not copied, because it could affect a promoted topic", a))
		default:
			plan.change.CreateACLs = append(plan.change.CreateACLs, a)
		}
	}
	for _, a := range created {
		switch {
		case inSource[a]:
		case isHere[a] && affectsPromoted(a, a.Permission == auth.Allow, promoted):
			plan.frozen = append(plan.frozen, aclFinding(notice, a, "the ACL %s was deleted in the source and stays here, for promoted topics", a))
		default:
			plan.change.DeleteACLs = append(plan.change.DeleteACLs, a)
		}
	}
	return plan
}

func setOf[T comparable](items []T) map[T]bool {
	set := make(map[T]bool, len(items))
	for _, item := range items {
		set[item] = true
	}
	return set
}

// affectsPromoted reports whether a change of an ACL could reach the clients of a promoted topic, whose rights in the source are
// revoked as part of the cutover. Nothing says which topics a group or a transactional id uses, so no right to one is taken away.
func affectsPromoted(a auth.ACL, takesAway bool, promoted []string) bool {
	if a.Type == auth.TopicResource {
		return slices.ContainsFunc(promoted, func(topic string) bool { return covers(a, topic) })
	}
	return takesAway && len(promoted) > 0
}

func covers(a auth.ACL, name string) bool {
	if a.Pattern == auth.Prefixed {
		return strings.HasPrefix(name, a.Name)
	}
	return a.Name == name || a.Name == auth.Wildcard
}

// overlap reports whether two ACLs can apply to the same principal and resource.
func overlap(a, b auth.ACL) bool {
	samePrincipal := a.Principal == b.Principal || a.Principal == auth.Everyone || b.Principal == auth.Everyone
	return samePrincipal && a.Type == b.Type && (covers(a, b.Name) || covers(b, a.Name))
}

func (p *pass) followACLs(ctx context.Context) error {
	if !p.conn.mirror.Spec.ACLs {
		return nil
	}
	const wayOut = "'mirror alter --acls=false' stops copying them"
	source, err := p.allSourceACLs(ctx)
	if errors.Is(err, kerr.SecurityDisabled) {
		p.add(notice, aclPart, everyTopic, "the source has no authorizer, and so no ACLs; %s", wayOut)
		return nil
	}
	if err != nil {
		return fmt.Errorf("reading the source's ACLs: %w; %s", err, wayOut)
	}
	source = slices.DeleteFunc(source, func(a auth.ACL) bool { return !copiesACL(a) })
	created, err := mirrorstate.ACLs(p.host.options.Meta.View(), p.conn.mirror.Name)
	if err != nil {
		return err
	}
	var promoted []string
	for _, t := range p.promoted {
		promoted = append(promoted, t.Name)
	}
	plan := planACLs(source, created, p.host.options.Policy.ACLs().ACLs(), promoted)
	p.found = append(p.found, plan.refused...)
	if p.thorough {
		p.found = append(p.found, plan.frozen...)
	}
	if p.copies {
		return p.applyACLs(ctx, plan.change)
	}
	for _, a := range plan.change.CreateACLs {
		p.found = append(p.found, aclFinding(pending, a, "the source's ACL %s is not here yet", a))
	}
	for _, a := range plan.change.DeleteACLs {
		p.found = append(p.found, aclFinding(pending, a, "the ACL %s was deleted in the source, and not here yet", a))
	}
	return nil
}

func (p *pass) applyACLs(ctx context.Context, change auth.Change) error {
	if change.Empty() {
		return nil
	}
	log := p.host.options.Meta
	mirror := p.conn.mirror.Name
	// Remembered first and forgotten last, so that a crash leaves no right that a later revocation would miss.
	if err := mirrorstate.RememberACLs(ctx, log, mirror, change.CreateACLs); err != nil {
		return err
	}
	if err := p.host.options.Policy.Apply(ctx, "mirror "+mirror, change); err != nil {
		return fmt.Errorf("storing the source's ACLs: %w", err)
	}
	return mirrorstate.ForgetACLs(ctx, log, mirror, change.DeleteACLs)
}

// copiesACL leaves out those on the cluster: the source's administrators are not this cluster's.
func copiesACL(a auth.ACL) bool {
	return slices.Contains([]auth.ResourceType{auth.TopicResource, auth.GroupResource, auth.TransactionalIDResource}, a.Type)
}

func (p *pass) allSourceACLs(ctx context.Context) ([]auth.ACL, error) {
	req := kmsg.NewPtrDescribeACLsRequest()
	req.ResourceType = kmsg.ACLResourceTypeAny
	req.ResourcePatternType = kmsg.ACLResourcePatternTypeAny
	req.Operation = kmsg.ACLOperationAny
	req.PermissionType = kmsg.ACLPermissionTypeAny
	resp, err := req.RequestWith(ctx, p.conn.source)
	if err != nil {
		return nil, err
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return nil, err
	}
	var all []auth.ACL
	for _, r := range resp.Resources {
		kind := auth.ResourceType(r.ResourceType)
		for _, entry := range r.ACLs {
			all = append(all, auth.ACL{
				Type: kind, Name: r.ResourceName, Pattern: auth.PatternType(r.ResourcePatternType), Principal: entry.Principal,
				Host: entry.Host, Operation: auth.Operation(entry.Operation), Permission: auth.Permission(entry.PermissionType),
			})
		}
	}
	return all, nil
}
