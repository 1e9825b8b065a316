package auth

import (
	"net/netip"
	"slices"
)

// Index is an immutable set of ACLs. A decision costs a few map lookups, however many ACLs there are.
type Index struct {
	acls        []ACL
	byPrincipal map[string]*patternsByType
	all         patternsByType // without rules: says only whether a resource has any ACL
}

type patternsByType [UserResource + 1]patterns

// patterns are the rules of one principal for one resource type.
type patterns struct {
	literal, prefixed map[string][]rule
	prefixLengths     []int // distinct, ascending
}

// rule is an ACL without its principal and pattern.
type rule struct {
	hosts netip.Prefix // zero: all
	verdict
}

// verdict has a bit for each operation that is allowed or denied.
type verdict struct{ allow, deny uint32 }

func (v verdict) permits(op Operation) bool { return (v.allow&^v.deny)>>op&1 != 0 }

// NewIndex indexes ACLs, which must be valid. It keeps the slice.
func NewIndex(acls []ACL) *Index {
	x := &Index{acls: acls, byPrincipal: map[string]*patternsByType{}}
	for _, a := range acls {
		own := x.byPrincipal[a.Principal]
		if own == nil {
			own = new(patternsByType)
			x.byPrincipal[a.Principal] = own
		}
		own[a.Type].add(a, ruleOf(a))
		x.all[a.Type].add(a)
	}
	return x
}

// ACLs returns every ACL. The caller must not modify the slice.
func (x *Index) ACLs() []ACL { return x.acls }

func ruleOf(a ACL) rule {
	hosts, _ := parseHost(a.Host) // the ACL is valid
	ops := uint32(1) << a.Operation
	if a.Operation == All {
		ops = ^uint32(0)
	}
	if a.Permission == Deny {
		return rule{hosts, verdict{deny: ops}}
	}
	switch a.Operation { // only Allow implies other operations
	case Read, Write, Delete, Alter:
		ops |= 1 << Describe
	case AlterConfigs:
		ops |= 1 << DescribeConfigs
	}
	return rule{hosts, verdict{allow: ops}}
}

func (p *patterns) add(a ACL, rules ...rule) {
	if p.literal == nil {
		p.literal, p.prefixed = map[string][]rule{}, map[string][]rule{}
	}
	if a.Pattern == Literal {
		p.literal[a.Name] = append(p.literal[a.Name], rules...)
		return
	}
	p.prefixed[a.Name] = append(p.prefixed[a.Name], rules...)
	if i, found := slices.BinarySearch(p.prefixLengths, len(a.Name)); !found {
		p.prefixLengths = slices.Insert(p.prefixLengths, i, len(a.Name))
	}
}

// collect adds the rules that apply to a name and host to v, and reports whether any pattern matches the name.
func (p *patterns) collect(v *verdict, name string, host netip.Addr) (matched bool) {
	lookUp := func(m map[string][]rule, key string) {
		rules, found := m[key]
		matched = matched || found
		for i := range rules {
			if r := &rules[i]; !r.hosts.IsValid() || r.hosts.Contains(host) {
				v.allow |= r.allow
				v.deny |= r.deny
			}
		}
	}
	lookUp(p.literal, name)
	lookUp(p.literal, Wildcard)
	for _, n := range p.prefixLengths {
		if n > len(name) {
			break
		}
		lookUp(p.prefixed, name[:n])
	}
	return matched
}

func (x *Index) decide(principal string, host netip.Addr, r Resource) (v verdict) {
	for _, p := range [...]string{principal, Everyone} {
		if own := x.byPrincipal[p]; own != nil {
			own[r.Type].collect(&v, r.Name, host)
		}
	}
	return v
}

// protects reports whether any ACL, of any principal, applies to a resource.
func (x *Index) protects(r Resource) bool {
	return x.all[r.Type].collect(new(verdict), r.Name, netip.Addr{})
}

// unnamed is no valid UTF-8, so a name that ends in it matches no literal ACL and no longer prefix.
const unnamed = "\xff"

// permitsAny reports whether the ACLs permit an operation on at least one resource of a type.
func (x *Index) permitsAny(principal string, host netip.Addr, op Operation, t ResourceType) bool {
	for _, p := range [...]string{principal, Everyone} {
		own := x.byPrincipal[p]
		if own == nil {
			continue
		}
		for name := range own[t].literal {
			if x.decide(principal, host, Resource{t, name}).permits(op) {
				return true
			}
		}
		for prefix := range own[t].prefixed {
			if x.decide(principal, host, Resource{t, prefix + unnamed}).permits(op) {
				return true
			}
		}
	}
	return false
}
