package mirrorhost

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/job/mirror/mirrorstate"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/quota"
)

const quotaPart = "quotas"

type limits = map[mirrorstate.QuotaID]float64

func (h *Host) localQuotas() limits {
	all := limits{}
	for entity, ofEntity := range h.options.Policy.Quotas() {
		for kind, limit := range ofEntity {
			if limit > 0 {
				all[mirrorstate.QuotaID{Entity: entity, Key: quota.Kind(kind).String()}] = limit
			}
		}
	}
	return all
}

func (p *pass) followQuotas(ctx context.Context) error {
	if !p.conn.mirror.Spec.Quotas {
		return nil
	}
	source, refused, err := p.sourceQuotas(ctx)
	if err != nil {
		return fmt.Errorf("reading the source's quotas, which needs DescribeConfigs on its cluster: %w; 'mirror alter --quotas=false' stops "+
			"copying them", err)
	}
	for _, reason := range refused {
		p.add(notice, quotaPart, everyTopic, "%s", reason)
	}
	owned, err := mirrorstate.OwnedQuotas().List(p.host.options.Meta.View(), p.conn.mirror.Name)
	if err != nil {
		return err
	}
	plan := planOwned(source, p.host.localQuotas(), owned, func(a, b float64) bool { return a == b })
	note := func(s severity, ids []mirrorstate.QuotaID, format string) {
		slices.SortFunc(ids, func(a, b mirrorstate.QuotaID) int { return cmp.Compare(a.String(), b.String()) })
		for _, id := range ids {
			if p.thorough {
				p.add(s, quotaPart, everyTopic, format, id)
			}
		}
	}
	note(notice, plan.foreign, "the quota %s was not set by this mirror and keeps its own limit; delete it here to have it copied")
	if len(p.promoted) > 0 { // a cutover may throttle clients in the source
		note(notice, plan.changed(), "the quota %s differs from the source's and stays as it is, for promoted topics")
		return nil
	}
	if !p.copies {
		note(pending, plan.changed(), "the quota %s was set or deleted in the source, and not here yet")
		return nil
	}
	err = plan.apply(ctx, p, mirrorstate.OwnedQuotas(), func(change *auth.Change, id mirrorstate.QuotaID) {
		kind, _ := quota.ParseKind(id.Key) // it was checked when it was read from the source
		change.Quotas = append(change.Quotas, quota.Change{Entity: id.Entity, Kind: kind, Limit: source[id]})
	})
	if err != nil {
		return fmt.Errorf("storing the source's quotas: %w", err)
	}
	return nil
}

// sourceQuotas returns the limits that this server can enforce, and describes the others.
func (p *pass) sourceQuotas(ctx context.Context) (valid limits, refused []string, err error) {
	req := kmsg.NewPtrDescribeClientQuotasRequest()
	supported, err := p.sourceSupports(ctx, req)
	if err != nil {
		return nil, nil, err
	}
	if !supported {
		return nil, []string{"the source is too old to list its quotas, so none is copied"}, nil
	}
	resp, err := req.RequestWith(ctx, p.conn.source)
	if err != nil {
		return nil, nil, err
	}
	valid, refused = parseQuotas(resp.Entries)
	return valid, refused, kerr.ErrorForCode(resp.ErrorCode)
}

func parseQuotas(entries []kmsg.DescribeClientQuotasResponseEntry) (valid limits, refused []string) {
	valid = limits{}
	for _, e := range entries {
		var entity quota.Entity
		var entityErr error
		whose := ""
		for _, part := range e.Entity {
			entityErr = cmp.Or(entityErr, entity.Set(part.Type, part.Name))
			name := quota.Name{Default: part.Name == nil}
			if part.Name != nil {
				name.Value = *part.Name
			}
			whose += fmt.Sprintf(" %s=%s", part.Type, name)
		}
		for _, v := range e.Values {
			kind, err := quota.ParseKind(v.Key)
			if err == nil {
				err = kind.Validate(v.Value)
			}
			if err = cmp.Or(entityErr, err); err != nil {
				refused = append(refused, fmt.Sprintf("the quota %s of%s is not copied: %v", v.Key, whose, err))
				continue
			}
			valid[mirrorstate.QuotaID{Entity: entity, Key: v.Key}] = v.Value
		}
	}
	slices.Sort(refused)
	return valid, refused
}
