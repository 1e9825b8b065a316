package broker

import (
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/quota"
)

// # DescribeClientQuotas (48): versions 0-1
//
// Lists the quotas of the entities that match every component of a filter. A strict filter excludes entities with other parts.
// The entity type ip is known and has no quotas.
//
//	v1  flexible
//
// Errors: CLUSTER_AUTHORIZATION_FAILED; UNSUPPORTED_VERSION for an unknown entity type; INVALID_REQUEST.
func describeClientQuotasAPI() api {
	return api{
		key: 48, name: "DescribeClientQuotas", min: 0, max: 1, served: 0, flexible: 1,
		shape:  shape{list(80, text(), fixed(1), text()), fixed(1)}, // type, match type, name; strict
		access: access{cluster: auth.DescribeConfigs},
		handle: decoding(kmsg.NewPtrDescribeClientQuotasRequest, (*call).describeClientQuotas),
	}
}

func (c *call) describeClientQuotas(req *kmsg.DescribeClientQuotasRequest) (answer, error) {
	if err := checkQuotaFilter(req.Components); err != nil {
		return c.reply(errorResponse(req, err)), nil
	}
	resp := kmsg.NewPtrDescribeClientQuotasResponse()
	resp.Entries = []kmsg.DescribeClientQuotasResponseEntry{} // null stands for an error
	table := c.server.options.Policy.Quotas()
	for _, e := range slices.SortedFunc(maps.Keys(table), func(a, b quota.Entity) int { return strings.Compare(a.String(), b.String()) }) {
		if !quotaFilterMatches(req, maps.Collect(e.Parts())) {
			continue
		}
		var entry kmsg.DescribeClientQuotasResponseEntry
		for entityType, name := range e.Parts() {
			entry.Entity = append(entry.Entity, kmsg.DescribeClientQuotasResponseEntryEntity{Type: entityType, Name: name})
		}
		for kind, limit := range table[e] {
			if limit > 0 {
				entry.Values = append(entry.Values, kmsg.DescribeClientQuotasResponseEntryValue{Key: quota.Kind(kind).String(), Value: limit})
			}
		}
		resp.Entries = append(resp.Entries, entry)
	}
	return c.reply(resp), nil
}

func checkQuotaFilter(components []kmsg.DescribeClientQuotasRequestComponent) error {
	seen := map[string]bool{}
	for _, f := range components {
		switch {
		case f.EntityType != quota.UserType && f.EntityType != quota.ClientIDType && f.EntityType != "ip":
			return &codedError{codeUnsupportedVersion, "Unsupported entity type."}
		case seen[f.EntityType]:
			return &codedError{codeInvalidRequest, "Entity type " + f.EntityType + " cannot appear more than once in the filter."}
		case f.MatchType < kmsg.QuotasMatchTypeExact || f.MatchType > kmsg.QuotasMatchTypeAny:
			return &codedError{codeInvalidRequest, "Unknown match type."}
		case (f.MatchType == kmsg.QuotasMatchTypeExact) != (f.Match != nil):
			return &codedError{codeInvalidRequest, "An exact match needs a name, and other matches must have none."}
		}
		seen[f.EntityType] = true
	}
	return nil
}

func quotaFilterMatches(req *kmsg.DescribeClientQuotasRequest, parts map[string]*string) bool {
	for _, f := range req.Components {
		name, has := parts[f.EntityType]
		same := (name == nil) == (f.Match == nil) && known(name) == known(f.Match)
		if !has || (f.MatchType != kmsg.QuotasMatchTypeAny && !same) {
			return false
		}
	}
	return !req.Strict || len(parts) == len(req.Components)
}
