package broker

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/quota"
)

// # AlterClientQuotas (49): versions 0-1
//
// Sets and removes quotas of users and client ids. They apply to open connections at once.
//
//	v1  flexible
//
// Errors of an entity: CLUSTER_AUTHORIZATION_FAILED; INVALID_REQUEST, also for the quotas that are not enforced here
// (controller_mutation_rate, and those of IP addresses).
func alterClientQuotasAPI() api {
	return api{
		key: 49, name: "AlterClientQuotas", min: 0, max: 1, served: 0, flexible: 1,
		shape:  shape{list(400, list(150, text(), text()), list(500, text(), fixed(8+1))), fixed(1)}, // entity, changes; validate only
		access: access{cluster: auth.AlterConfigs},
		handle: decoding(kmsg.NewPtrAlterClientQuotasRequest, (*call).alterClientQuotas),
	}
}

func (c *call) alterClientQuotas(req *kmsg.AlterClientQuotasRequest) (answer, error) {
	errs := make([]error, len(req.Entries))
	var change auth.Change
	for i, entry := range req.Entries {
		changes, err := quotaChanges(entry)
		errs[i] = withCode(codeInvalidRequest, err)
		change.Quotas = append(change.Quotas, changes...)
	}
	var stored error
	if !req.ValidateOnly {
		stored = c.changePolicy(change)
	}
	resp := kmsg.NewPtrAlterClientQuotasResponse()
	for i, entry := range req.Entries {
		err := cmp.Or(errs[i], stored)
		out := kmsg.AlterClientQuotasResponseEntry{ErrorCode: codeOf(err), ErrorMessage: message(err)}
		for _, part := range entry.Entity {
			out.Entity = append(out.Entity, kmsg.AlterClientQuotasResponseEntryEntity{Type: part.Type, Name: part.Name})
		}
		resp.Entries = append(resp.Entries, out)
	}
	return c.reply(resp), nil
}

func quotaChanges(entry kmsg.AlterClientQuotasRequestEntry) (changes []quota.Change, err error) {
	if len(entry.Entity) == 0 {
		return nil, errors.New("the entity is empty")
	}
	var entity quota.Entity
	for _, part := range entry.Entity {
		if err := entity.Set(part.Type, part.Name); err != nil {
			return nil, err
		}
	}
	for _, op := range entry.Ops {
		change := quota.Change{Entity: entity}
		if change.Kind, err = quota.ParseKind(op.Key); err == nil && !op.Remove {
			change.Limit, err = op.Value, change.Kind.Validate(op.Value)
		}
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(changes, func(c quota.Change) bool { return c.Kind == change.Kind }) {
			return nil, fmt.Errorf("%s is given twice", change.Kind)
		}
		changes = append(changes, change)
	}
	return changes, nil
}
