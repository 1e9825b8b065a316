package auth

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func sessionUnder(acls ...ACL) *Session {
	index, none := NewIndex(acls), Nobody().Authorizer
	authorizer := Authorizer{ACLs: func() *Index { return index }, IsSuper: none.IsSuper, Denied: none.Denied}
	return &Session{Principal: "User:a", Host: netip.MustParseAddr("10.0.0.1"), Authorizer: &authorizer}
}

func TestIndexAgreesWithALinearScan(t *testing.T) {
	names := rapid.SampledFrom([]string{"*", "a", "ab", "abc", "b"})
	hosts := []string{"*", "10.0.0.1", "::ffff:10.0.0.1", "10.0.0.0/8", "10.0.0.2", "::1"} // the first four match
	implied := map[Operation][]Operation{Describe: {Read, Write, Delete, Alter}, DescribeConfigs: {AlterConfigs}}
	acl := rapid.Custom(func(t *rapid.T) ACL {
		return ACL{
			rapid.SampledFrom([]ResourceType{TopicResource, GroupResource}).Draw(t, "type"), names.Draw(t, "name"),
			rapid.SampledFrom([]PatternType{Literal, Prefixed}).Draw(t, "pattern"),
			rapid.SampledFrom([]string{"User:a", Everyone, "User:b"}).Draw(t, "principal"), rapid.SampledFrom(hosts).Draw(t, "host"),
			Operation(rapid.IntRange(int(All), int(AlterConfigs)).Draw(t, "operation")), rapid.SampledFrom([]Permission{Allow, Deny}).Draw(t, "permission"),
		}
	})
	rapid.Check(t, func(t *rapid.T) {
		acls, name := rapid.SliceOfN(acl, 0, 30).Draw(t, "acls"), names.Draw(t, "topic")
		s := sessionUnder(acls...)
		s.Authorizer.AllowUnprotected = rapid.Bool().Draw(t, "allow unprotected")
		for _, op := range TopicResource.Operations() {
			var protected, allowed, denied bool
			for _, a := range acls {
				if a.Type != TopicResource || !a.covers(name) {
					continue
				}
				protected = true
				if a.Principal != "User:b" && slices.Contains(hosts[:4], a.Host) {
					named := a.Operation == op || a.Operation == All
					denied = denied || (a.Permission == Deny && named)
					allowed = allowed || (a.Permission == Allow && (named || slices.Contains(implied[op], a.Operation)))
				}
			}
			require.Equal(t, (allowed && !denied) || (!protected && s.Authorizer.AllowUnprotected), s.Allowed(op, Topic(name)), op)
		}
	})
}

func TestAProducerIDNeedsWriteOnSomeTopicThatIsNotDenied(t *testing.T) {
	write := func(p Permission, pattern PatternType, name string) ACL {
		return ACL{TopicResource, name, pattern, "User:a", "*", Write, p}
	}
	require.Error(t, sessionUnder().AuthorizeProducer())
	require.NoError(t, sessionUnder(write(Allow, Literal, "t")).AuthorizeProducer())
	require.NoError(t, sessionUnder(write(Allow, Prefixed, "t"), write(Deny, Literal, "t")).AuthorizeProducer())
	require.Error(t, sessionUnder(write(Allow, Prefixed, "top"), write(Deny, Prefixed, "t")).AuthorizeProducer())
	require.Error(t, sessionUnder(write(Allow, Literal, "t"), write(Deny, Literal, "*")).AuthorizeProducer())
}

func BenchmarkDecision(b *testing.B) {
	for _, n := range []int{2, 10_000} {
		var acls []ACL
		for i := range n {
			acls = append(acls, ACL{TopicResource, fmt.Sprint("orders-", i), Literal + PatternType(i%2), "User:a", "*", Write, Allow})
		}
		s := sessionUnder(acls...)
		b.Run(fmt.Sprint(n, " ACLs"), func(b *testing.B) {
			for b.Loop() {
				if !s.Allowed(Write, Topic("orders-1-europe")) {
					b.Fatal("denied")
				}
			}
		})
	}
}
