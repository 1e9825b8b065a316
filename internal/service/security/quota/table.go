// Package quota limits the rates of users and client ids by Kafka's rules. Limits apply to each node separately.
package quota

import (
	"fmt"
	"iter"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Kind is what a quota limits.
type Kind int

// The kinds of quota.
const (
	Produce Kind = iota // bytes written per second
	Fetch               // bytes read per second
	Request             // time spent in request handlers, in percent of one core
)

var keys = [...]string{Produce: "producer_byte_rate", Fetch: "consumer_byte_rate", Request: "request_percentage"}

// String returns Kafka's name of the quota.
func (k Kind) String() string { return keys[k] }

// ParseKind returns the kind that has one of Kafka's names.
func ParseKind(key string) (Kind, error) {
	i := slices.Index(keys[:], key)
	if i < 0 {
		return 0, fmt.Errorf("unsupported quota %q: the quotas are %s", key, strings.Join(keys[:], ", "))
	}
	return Kind(i), nil
}

// Validate reports why a value cannot be a limit of this kind.
func (k Kind) Validate(limit float64) error {
	switch {
	case !(limit > 0) || limit > math.MaxInt64:
		return fmt.Errorf("%s must be greater than 0 and less than 2^63", k)
	case k != Request && limit != math.Trunc(limit):
		return fmt.Errorf("%s must be a whole number", k)
	}
	return nil
}

// Name is the user or the client id of an [Entity]. The zero value means that the entity has no such part.
type Name struct {
	Default bool   `json:"default,omitempty"` // every name without a quota of its own, each counted separately
	Value   string `json:"name,omitempty"`
}

// IsZero reports whether the part is absent.
func (n Name) IsZero() bool { return n == Name{} }

func (n Name) String() string {
	if n.Default {
		return "<default>"
	}
	return strconv.Quote(n.Value)
}

// Entity is whom a quota applies to. At least one part is set.
type Entity struct {
	User     Name `json:"user,omitzero"`
	ClientID Name `json:"client_id,omitzero"`
}

func (e Entity) String() string {
	switch {
	case e.User.IsZero():
		return "client-id=" + e.ClientID.String()
	case e.ClientID.IsZero():
		return "user=" + e.User.String()
	}
	return "user=" + e.User.String() + " client-id=" + e.ClientID.String()
}

// Kafka's names of the parts of an entity.
const (
	UserType     = "user"
	ClientIDType = "client-id"
)

// Set adds a part given in Kafka's form, where a nil name is the default.
func (e *Entity) Set(entityType string, name *string) error {
	part := map[string]*Name{UserType: &e.User, ClientIDType: &e.ClientID}[entityType]
	switch {
	case part == nil:
		return fmt.Errorf("unsupported entity type %q: quotas are by user and client-id", entityType)
	case !part.IsZero():
		return fmt.Errorf("entity type %s is given twice", entityType)
	case name == nil:
		part.Default = true
	case *name == "" || len(*name) > math.MaxInt16 || !utf8.ValidString(*name):
		return fmt.Errorf("the name of a %s is UTF-8 of 1 to %d bytes", entityType, math.MaxInt16)
	default:
		part.Value = *name
	}
	return nil
}

// Parts yields the parts in the form that [Entity.Set] takes.
func (e Entity) Parts() iter.Seq2[string, *string] {
	return func(yield func(string, *string) bool) {
		part := func(entityType string, n Name) bool {
			if n.Default {
				return yield(entityType, nil)
			}
			return n.IsZero() || yield(entityType, &n.Value)
		}
		if part(UserType, e.User) {
			part(ClientIDType, e.ClientID)
		}
	}
}

// Limits are the limits of one entity, indexed by [Kind]. Zero is no limit.
type Limits [len(keys)]float64

// Table holds every quota. It is immutable once shared.
type Table map[Entity]Limits

// Change sets one limit, or removes it if Limit is zero.
type Change struct {
	Entity Entity
	Kind   Kind
	Limit  float64
}

// Client identifies the sender of a request.
type Client struct{ User, ID string }

// find returns the most specific limit of a client, or 0, and the account that it is counted in.
func (t Table) find(kind Kind, c Client) (limit float64, key accountKey) {
	if len(t) == 0 {
		return 0, key
	}
	for _, user := range candidates(c.User) {
		for _, id := range candidates(c.ID) {
			limit = t[Entity{user, id}][kind]
			if limit == 0 {
				continue
			}
			key = accountKey{kind: kind, entity: Entity{user, id}}
			if !user.IsZero() {
				key.client.User = c.User
			}
			if !id.IsZero() {
				key.client.ID = c.ID
			}
			return limit, key
		}
	}
	return 0, key
}

// candidates lists the parts that apply to a name, most specific first. An empty name has no quota of its own.
func candidates(name string) [3]Name {
	return [3]Name{{Value: name, Default: name == ""}, {Default: true}, {}}
}
