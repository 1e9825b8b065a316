package importer

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/tidemark-io/tidemark/internal/engine/logdir"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/quota"
)

// The records of Kafka's metadata log that concern security, all of version 0.
const (
	keyCredential       = 11 // user, mechanism int8, salt, stored key, server key, iterations int32
	keyQuota            = 14 // array of (entity type, name or null), key, value float64, remove bool
	keyACL              = 18 // id, resource type int8, name, pattern type int8, principal, host, operation int8, permission int8
	keyRemoveACL        = 19 // id
	keyRemoveCredential = 22 // user, mechanism int8
)

// Security is what an import takes of users, ACLs and quotas. It holds no secret.
type Security struct {
	Users   []string `json:"users"`
	ACLs    int      `json:"acls"`
	Quotas  int      `json:"quotas"`
	Skipped []string `json:"skipped"` // what is not taken, and why
}

// Empty reports whether nothing is taken.
func (s Security) Empty() bool { return len(s.Users)+s.ACLs+s.Quotas == 0 }

// securityImage is the users, ACLs and quotas in Kafka's metadata log at some offset.
type securityImage struct {
	credentials auth.Credentials
	acls        map[logdir.UUID]auth.ACL
	quotas      map[string]kraftQuota // by a text that names entity and key
}

type kraftQuota struct {
	quota.Change
	unsupported error
}

func newSecurityImage() securityImage {
	return securityImage{auth.Credentials{}, map[logdir.UUID]auth.ACL{}, map[string]kraftQuota{}}
}

func (r *wireReader) blob() []byte {
	n, _ := r.length()
	return bytes.Clone(r.take(n))
}

func (m securityImage) apply(key uint32, r *wireReader) {
	text := func() string { return string(r.blob()) }
	switch key {
	case keyCredential:
		id := auth.CredentialID{User: text(), Mechanism: auth.SCRAM(r.int8())}
		m.credentials[id] = auth.Credential{CredentialID: id, Salt: r.blob(), StoredKey: r.blob(), ServerKey: r.blob(), Iterations: int(r.int32())}
	case keyRemoveCredential:
		delete(m.credentials, auth.CredentialID{User: text(), Mechanism: auth.SCRAM(r.int8())})
	case keyACL:
		id := r.uuid()
		m.acls[id] = auth.ACL{
			Type: auth.ResourceType(r.int8()), Name: text(), Pattern: auth.PatternType(r.int8()),
			Principal: text(), Host: text(), Operation: auth.Operation(r.int8()), Permission: auth.Permission(r.int8()),
		}
	case keyRemoveACL:
		delete(m.acls, r.uuid())
	case keyQuota:
		m.applyQuota(r)
	}
}

func (m securityImage) applyQuota(r *wireReader) {
	var q kraftQuota
	var parts []string
	for n, _ := r.length(); n > 0 && r.err == nil; n-- {
		entityType, _ := r.text()
		var name *string
		value, named := r.text()
		if named {
			name = &value
		}
		r.tagged(nil)
		q.unsupported = cmp.Or(q.unsupported, q.Entity.Set(entityType, name))
		parts = append(parts, entityType+"="+quota.Name{Default: !named, Value: value}.String())
	}
	slices.Sort(parts)
	key, _ := r.text()
	kind, err := quota.ParseKind(key)
	q.Kind, q.Limit = kind, math.Float64frombits(uint64(r.int64()))
	q.unsupported = cmp.Or(q.unsupported, err, kind.Validate(q.Limit))
	if id := fmt.Sprint(key, " of ", parts); r.int8() != 0 {
		delete(m.quotas, id)
	} else {
		m.quotas[id] = q
	}
}

// plan returns what to store in a target. Users and quotas that the target has already stay as they are.
func (m securityImage) plan(users auth.Credentials, quotas quota.Table) (change auth.Change, s Security) {
	taken := func(what string, err error, there bool) bool {
		if err != nil {
			s.Skipped = append(s.Skipped, what+": "+err.Error())
		} else if there {
			s.Skipped = append(s.Skipped, what+": the data directory has it already")
		}
		return err == nil && !there
	}
	names := map[string]bool{}
	for _, c := range m.credentials {
		if taken(fmt.Sprintf("user %q", c.User), c.Validate(), users.HasUser(c.User)) {
			change.SetCredentials, names[c.User] = append(change.SetCredentials, c), true
		}
	}
	for _, a := range m.acls {
		if taken("ACL "+a.String(), a.Validate(), false) {
			change.CreateACLs = append(change.CreateACLs, a)
		}
	}
	for id, q := range m.quotas {
		if taken("quota "+id, q.unsupported, quotas[q.Entity][q.Kind] > 0) {
			change.Quotas = append(change.Quotas, q.Change)
		}
	}
	slices.Sort(s.Skipped)
	return change, Security{slices.Sorted(maps.Keys(names)), len(change.CreateACLs), len(change.Quotas), slices.Compact(s.Skipped)}
}

// planSecurity compares the source with the target, if that exists.
func (im *Import) planSecurity() (change auth.Change, s Security, err error) {
	var users auth.Credentials
	var quotas quota.Table
	if im.store != nil {
		policy, err := im.store.Policy()
		if err != nil {
			return change, s, err
		}
		users, quotas = policy.Credentials(), policy.Quotas()
	}
	change, s = im.source.image.security.plan(users, quotas)
	return change, s, nil
}

// takeSecurity stores users, ACLs and quotas. It runs before topics are adopted, so that none is ever there without its ACLs.
func (im *Import) takeSecurity(ctx context.Context) error {
	change, _, err := im.planSecurity()
	if err != nil {
		return err
	}
	policy, err := im.store.Policy()
	if err != nil {
		return err
	}
	return policy.Apply(ctx, "import", change)
}
