package auth

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"unicode/utf8"
)

// PatternType says how the name of an ACL is compared. The values are defined by the Kafka protocol.
type PatternType int8

// The pattern types. AnyPattern and Match are valid only in a [Filter].
const (
	AnyPattern PatternType = iota + 1
	Match
	Literal
	Prefixed
)

func (p PatternType) String() string { return enumName(int8(p), "Any", "Match", "Literal", "Prefixed") }

// Permission says whether an ACL allows or denies. The values are defined by the Kafka protocol.
type Permission int8

// The permissions. AnyPermission is valid only in a [Filter].
const (
	AnyPermission Permission = iota + 1
	Deny
	Allow
)

func (p Permission) String() string { return enumName(int8(p), "Any", "Deny", "Allow") }

const (
	// Wildcard is the literal resource name, and the host, that matches all.
	Wildcard = "*"
	// Everyone is the principal of an ACL that applies to all principals.
	Everyone = "User:*"
	// Anonymous is the principal of clients that did not authenticate.
	Anonymous = "User:ANONYMOUS"
)

// User returns the principal of a user name.
func User(name string) string { return "User:" + name }

// ACL allows or denies one operation on the resources that match a pattern.
type ACL struct {
	Type       ResourceType
	Name       string
	Pattern    PatternType
	Principal  string // "User:name" or Everyone
	Host       string // an IP address, a CIDR range or Wildcard
	Operation  Operation
	Permission Permission
}

func (a ACL) String() string {
	return fmt.Sprintf("%s %q from %s to %s %s %s %q", a.Permission, a.Principal, a.Host, a.Operation, a.Pattern, a.Type, a.Name)
}

// maxText is the longest string of the Kafka protocol, in bytes.
const maxText = 1<<15 - 1

// Validate reports why the ACL cannot be stored.
func (a ACL) Validate() error {
	switch {
	case a.Type <= AnyResource || a.Type > UserResource:
		return fmt.Errorf("invalid resource type %s", a.Type)
	case a.Pattern != Literal && a.Pattern != Prefixed:
		return fmt.Errorf("invalid pattern type %s", a.Pattern)
	case a.Operation <= AnyOperation || a.Operation > TwoPhaseCommit:
		return fmt.Errorf("invalid operation %s", a.Operation)
	case a.Permission != Allow && a.Permission != Deny:
		return fmt.Errorf("invalid permission type %s", a.Permission)
	case a.Name == "":
		return errors.New("the resource name is empty")
	case max(len(a.Name), len(a.Principal), len(a.Host)) > maxText || !utf8.ValidString(a.Name) || !utf8.ValidString(a.Principal):
		return fmt.Errorf("names must be UTF-8 of at most %d bytes", maxText)
	case a.Type == ClusterResource && a.Name != ClusterName:
		return errors.New("the only valid name of the cluster resource is " + ClusterName)
	case !strings.Contains(a.Principal, ":"):
		return fmt.Errorf("principal %q is not of the form User:name", a.Principal)
	}
	_, err := parseHost(a.Host)
	return err
}

// parseHost returns the addresses that the host of an ACL matches, or the zero prefix for all. A host name is refused
// because it would never match, which for a Deny fails open.
func parseHost(host string) (netip.Prefix, error) {
	if host == Wildcard {
		return netip.Prefix{}, nil
	}
	if addr, err := netip.ParseAddr(host); err == nil {
		return netip.PrefixFrom(addr.Unmap(), addr.Unmap().BitLen()), nil
	}
	if prefix, err := netip.ParsePrefix(host); err == nil && !prefix.Addr().Is4In6() {
		return prefix, nil
	}
	return netip.Prefix{}, fmt.Errorf("host %q is not an IP address, a CIDR range or *", host)
}

// covers reports whether the pattern of the ACL matches a resource name.
func (a ACL) covers(name string) bool {
	if a.Pattern == Prefixed {
		return strings.HasPrefix(name, a.Name)
	}
	return a.Name == name || a.Name == Wildcard
}

// Filter selects ACLs. A nil string matches any value.
type Filter struct {
	Type       ResourceType
	Name       *string
	Pattern    PatternType // Match selects every ACL that applies to the resource Name
	Principal  *string
	Host       *string
	Operation  Operation
	Permission Permission
}

// Validate reports a field with an unknown value.
func (f Filter) Validate() error {
	if f.Type < AnyResource || f.Type > UserResource || f.Pattern < AnyPattern || f.Pattern > Prefixed ||
		f.Operation < AnyOperation || f.Operation > TwoPhaseCommit || f.Permission < AnyPermission || f.Permission > Allow {
		return errors.New("the filter has an unknown resource type, pattern type, operation or permission type")
	}
	return nil
}

// Matches reports whether the filter selects an ACL.
func (f Filter) Matches(a ACL) bool {
	is := func(want *string, have string) bool { return want == nil || *want == have }
	return (f.Type == AnyResource || f.Type == a.Type) &&
		(f.Operation == AnyOperation || f.Operation == a.Operation) &&
		(f.Permission == AnyPermission || f.Permission == a.Permission) &&
		(f.Pattern == AnyPattern || f.Pattern == Match || f.Pattern == a.Pattern) &&
		is(f.Principal, a.Principal) && is(f.Host, a.Host) &&
		(is(f.Name, a.Name) || (f.Pattern == Match && a.covers(*f.Name)))
}
