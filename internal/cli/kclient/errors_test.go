package kclient

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

func TestARefusalSaysHowToGetTheRightAndNothingOfShards(t *testing.T) {
	refused := &kadm.ShardErrors{Name: "DescribeGroups", Errs: []kadm.ShardError{{Err: kerr.GroupAuthorizationFailed}}}
	text := PlainError(Explain("group", "g", refused))
	require.Contains(t, text, `group "g": GROUP_AUTHORIZATION_FAILED`)
	require.Contains(t, text, "tidemark acl allow")
	require.Equal(t, kerr.NotCoordinator.Error(), PlainError(kerr.NotCoordinator))
}
