package mirrorapi

import (
	"context"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// answering is a server that puts its text, if it has one, into the tagged field.
type answering string

func (a answering) Request(context.Context, kmsg.Request) (kmsg.Response, error) {
	resp := kmsg.NewPtrDescribeClusterResponse()
	if a != "" {
		resp.UnknownTags.Set(Tag, []byte(a))
	}
	return resp, nil
}

func TestACallTellsARefusalFromAServerWithoutMirrors(t *testing.T) {
	resp, err := Call(t.Context(), answering(`{"promoted": ["orders"]}`), &Request{})
	require.NoError(t, err)
	require.Equal(t, []string{"orders"}, resp.Promoted)
	_, err = Call(t.Context(), answering(`{"error": "no such mirror"}`), &Request{})
	require.EqualError(t, err, "no such mirror")
	_, err = Call(t.Context(), answering(""), &Request{})
	require.ErrorContains(t, err, "has no mirrors")
}

func TestAnUnknownOptionOrAnOversizedRequestIsRefused(t *testing.T) {
	_, err := DecodeRequest([]byte(`{"action": "create", "spec": {"tokens": true}}`))
	require.ErrorContains(t, err, "tokens")
	_, err = DecodeRequest([]byte(`{"name": "` + strings.Repeat("x", maxRequestBytes) + `"}`))
	require.ErrorContains(t, err, "at most")
}

func TestOnlyRequestsThatChangeNothingGoWithoutAlter(t *testing.T) {
	for _, action := range []Action{Create, Pause, Resume, Alter, Promote, Delete, NodeSeal, "unknown"} {
		require.False(t, (&Request{Action: action}).ReadsOnly(), action)
	}
	require.True(t, (&Request{Action: Verify}).ReadsOnly())
}

func TestAlterationReplacesOnlyTheNamedFields(t *testing.T) {
	before := Spec{Servers: []string{"a:1"}, Topics: ".*", Groups: ".*", ACLs: true, Registry: "http://r", BytesPerSecond: 5}
	after, err := before.With(Spec{Topics: "ignored", Exclude: "x"}, []string{FieldACLs, FieldRegistry, FieldExclude})
	require.NoError(t, err)
	require.Equal(t, Spec{Servers: []string{"a:1"}, Topics: ".*", Exclude: "x", Groups: ".*", BytesPerSecond: 5}, after)
	_, err = before.With(Spec{}, []string{"tokens"})
	require.ErrorContains(t, err, "tokens")
}
