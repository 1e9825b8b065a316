package mirrorhost

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/mirrorapi"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

const (
	uncopiedPart = "what is not copied"
	// namesShown bounds the names in one piece of advice.
	namesShown = 100
)

// noteUncopied lists what clients may need after a cutover and the mirror does not copy, by choice or at all. A source that does
// not let it look holds up no promotion.
func (p *pass) noteUncopied(ctx context.Context) error {
	var unseen []string
	var cause error
	for _, check := range []struct {
		what string
		note func(context.Context) error
	}{
		{"users", p.noteUncopiedUsers}, {"quotas", p.noteUncopiedQuotas}, {"ACLs", p.noteUncopiedACLs},
		{"settings of groups", p.noteGroupSettings}, {"tables", p.noteTables},
	} {
		if err := check.note(ctx); err != nil {
			unseen = append(unseen, check.what)
			if cause == nil {
				cause = err
			}
		}
	}
	if cause != nil {
		p.add(advice, uncopiedPart, everyTopic, "compare the source's %s yourself, since the mirror cannot list them: %v", strings.Join(unseen, ", "), cause)
	}
	return nil
}

// adviseOn adds one finding for a list of names, unless it is empty.
func (p *pass) adviseOn(names []string, text string) {
	if len(names) > 0 {
		slices.Sort(names)
		p.add(advice, uncopiedPart, everyTopic, "%s: %s", text, strings.Join(abridge(names, namesShown), ", "))
	}
}

func (p *pass) noteUncopiedUsers(ctx context.Context) error {
	listed, err := p.listedUsers(ctx)
	if err != nil {
		return err
	}
	here := p.host.localUsers()
	var missing, super []string
	for _, u := range listed {
		if !p.conn.mirror.Spec.Users && u.missingFrom(here) {
			missing = append(missing, strconv.Quote(u.name))
		}
		if u.super && !p.host.options.IsSuperUser(auth.User(u.name)) {
			super = append(super, strconv.Quote(u.name))
		}
	}
	p.adviseOn(missing, "users of the source are missing here; --users copies those of Tidemark, but Kafka gives out no passwords")
	p.adviseOn(super, "super users of the source are none here, unless super.users names them")
	return nil
}

func (p *pass) noteUncopiedQuotas(ctx context.Context) error {
	if p.conn.mirror.Spec.Quotas {
		return nil
	}
	source, refused, err := p.sourceQuotas(ctx)
	if err != nil {
		return err
	}
	here := p.host.localQuotas()
	var differing []string
	for id, limit := range source {
		if here[id] != limit {
			differing = append(differing, id.String())
		}
	}
	p.adviseOn(differing, "quotas of the source are not copied without --quotas")
	for _, reason := range refused {
		p.add(advice, uncopiedPart, everyTopic, "%s", reason)
	}
	return nil
}

func (p *pass) noteUncopiedACLs(ctx context.Context) error {
	source, err := p.allSourceACLs(ctx)
	if errors.Is(err, kerr.SecurityDisabled) {
		return nil
	}
	isHere := setOf(p.host.options.Policy.ACLs().ACLs())
	var never, unasked []string
	for _, a := range source {
		switch {
		case isHere[a]:
		case !copiesACL(a):
			never = append(never, a.String())
		case !p.conn.mirror.Spec.ACLs:
			unasked = append(unasked, a.String())
		}
	}
	p.adviseOn(unasked, "ACLs of the source are not copied without --acls")
	p.adviseOn(never, "ACLs on the source's cluster itself are never copied")
	return err
}

// noteGroupSettings names the groups that have settings of their own in the source and none here.
func (p *pass) noteGroupSettings(ctx context.Context) error {
	req := kmsg.NewPtrListConfigResourcesRequest()
	req.ResourceTypes = []int8{int8(kmsg.ConfigResourceTypeGroupConfig)}
	if supported, err := p.sourceSupports(ctx, req); err != nil || !supported {
		return err
	}
	configured := func(cluster kmsg.Requestor) (groups []string, err error) {
		resp, err := req.RequestWith(ctx, cluster)
		if err != nil {
			return nil, err
		}
		for _, r := range resp.ConfigResources {
			if resp.Version > 0 && r.Type == req.ResourceTypes[0] && p.conn.patterns.groups.Match(r.Name) {
				groups = append(groups, strconv.Quote(r.Name))
			}
		}
		return groups, kerr.ErrorForCode(resp.ErrorCode)
	}
	theirs, err := configured(p.conn.source)
	if err != nil || len(theirs) == 0 {
		return err
	}
	ours, err := configured(p.conn.local)
	if err != nil {
		return err
	}
	isHere := setOf(ours)
	p.adviseOn(slices.DeleteFunc(theirs, func(group string) bool { return isHere[group] }), "the settings of groups are not copied")
	return nil
}

func (p *pass) noteTables(ctx context.Context) error {
	resp, err := p.askSource(ctx, &mirrorapi.Request{Action: mirrorapi.CountTables})
	if errors.Is(err, mirrorapi.ErrNoMirrors) {
		return nil
	}
	if err == nil && resp.Tables > 0 {
		p.add(advice, uncopiedPart, everyTopic, "tables and their ingestions are not copied; the source has %d", resp.Tables)
	}
	return err
}

// noteUncopiedSettings warns of what somebody set on a topic of the source and is this cluster's own to set, and of a validation
// that would refuse every record after the promotion.
func (p *pass) noteUncopiedSettings(source topicSettings, overrides map[string]string) {
	topic := source.topic
	var own []string
	for _, c := range source.configs {
		_, known := topicconfig.Lookup(c.Name)
		if !known || followed(c.Name) || c.Source != kmsg.ConfigSourceDynamicTopicConfig || c.Value == nil {
			continue
		}
		if overrides[c.Name] != *c.Value && c.Name != topicconfig.StorageName { // clients see no storage
			own = append(own, c.Name+"="+*c.Value)
		}
	}
	if len(own) > 0 {
		p.add(advice, topicPart(topic), topic, "topic %q does not get settings of the source's machines: %s", topic, strings.Join(own, ", "))
	}
	validates := overrides[topicconfig.KeySchemaValidationName] == "true" || overrides[topicconfig.ValueSchemaValidationName] == "true"
	if validates && p.conn.mirror.Spec.Registry == "" {
		p.add(advice, topicPart(topic), topic, "topic %q takes only records whose schemas are registered here, and the mirror copies none "+
			"without --schemas-from", topic)
	}
}

// sourceSupports reports whether the source knows a kind of request.
func (p *pass) sourceSupports(ctx context.Context, req kmsg.Request) (bool, error) {
	if p.sourceAPIs == nil {
		resp, err := kmsg.NewPtrApiVersionsRequest().RequestWith(ctx, p.conn.source)
		if err == nil {
			err = kerr.ErrorForCode(resp.ErrorCode)
		}
		if err != nil {
			return false, fmt.Errorf("asking for its APIs: %w", err)
		}
		p.sourceAPIs = resp.ApiKeys
	}
	return slices.ContainsFunc(p.sourceAPIs, func(api kmsg.ApiVersionsResponseApiKey) bool { return api.ApiKey == req.Key() }), nil
}

// askSource fails with [mirrorapi.ErrNoMirrors] if the source is no Tidemark cluster.
func (p *pass) askSource(ctx context.Context, req *mirrorapi.Request) (*mirrorapi.Response, error) {
	supported, err := p.sourceSupports(ctx, kmsg.NewPtrDescribeClusterRequest())
	if err != nil {
		return nil, err
	}
	if !supported {
		return nil, mirrorapi.ErrNoMirrors
	}
	return mirrorapi.Call(ctx, p.conn.source, req)
}
