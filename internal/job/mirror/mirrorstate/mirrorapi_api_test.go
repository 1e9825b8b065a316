package mirrorstate_test

import (
	"context"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/mirrorapi"
)

const maxRequestBytes = 384 << 10

// answering is a server that puts its text, if it has one, into the tagged field.
type answering string

func (a answering) Request(context.Context, kmsg.Request) (kmsg.Response, error) {
	resp := kmsg.NewPtrDescribeClusterResponse()
	if a != "" {
		resp.UnknownTags.Set(kafkaext.MirrorTag, []byte(a))
	}
	return resp, nil
}

func TestACallTellsARefusalFromAServerWithoutMirrors(t *testing.T) {
	resp, err := mirrorapi.Call(t.Context(), answering(`{"promoted": ["orders"]}`), &mirrorapi.Request{})
	require.NoError(t, err)
	require.Equal(t, []string{"orders"}, resp.Promoted)
	_, err = mirrorapi.Call(t.Context(), answering(`{"error": "no such mirror"}`), &mirrorapi.Request{})
	require.EqualError(t, err, "no such mirror")
	_, err = mirrorapi.Call(t.Context(), answering(""), &mirrorapi.Request{})
	require.ErrorContains(t, err, "has no mirrors")
}

func TestAnUnknownOptionOrAnOversizedRequestIsRefused(t *testing.T) {
	_, err := mirrorapi.DecodeRequest([]byte(`{"action": "create", "spec": {"tokens": true}}`))
	require.ErrorContains(t, err, "tokens")
	_, err = mirrorapi.DecodeRequest([]byte(`{"name": "` + strings.Repeat("x", maxRequestBytes) + `"}`))
	require.ErrorContains(t, err, "at most")
}

func TestOnlyRequestsThatChangeNothingGoWithoutAlter(t *testing.T) {
	for _, action := range []mirrorapi.Action{mirrorapi.Create, mirrorapi.Pause, mirrorapi.Resume, mirrorapi.Alter, mirrorapi.Promote, mirrorapi.Delete, mirrorapi.NodeSeal, "unknown"} {
		require.False(t, (&mirrorapi.Request{Action: action}).ReadsOnly(), action)
	}
	require.True(t, (&mirrorapi.Request{Action: mirrorapi.Verify}).ReadsOnly())
}

func TestAlterationReplacesOnlyTheNamedFields(t *testing.T) {
	before := mirrorapi.Spec{Servers: []string{"a:1"}, Topics: ".*", Groups: ".*", ACLs: true, Registry: "http://r", BytesPerSecond: 5}
	after, err := before.With(mirrorapi.Spec{Topics: "ignored", Exclude: "x"}, []string{mirrorapi.FieldACLs, mirrorapi.FieldRegistry, mirrorapi.FieldExclude})
	require.NoError(t, err)
	require.Equal(t, mirrorapi.Spec{Servers: []string{"a:1"}, Topics: ".*", Exclude: "x", Groups: ".*", BytesPerSecond: 5}, after)
	_, err = before.With(mirrorapi.Spec{}, []string{"tokens"})
	require.ErrorContains(t, err, "tokens")
}
