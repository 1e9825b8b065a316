package kclient

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAnUnreachableServerIsNamedWithItsPort(t *testing.T) {
	f := Flags{Servers: []string{"a", "b:1", "::1", "[::1]", "[::1]:2"}}
	require.Equal(t, []string{"a:9092", "b:1", "[::1]:9092", "[::1]:9092", "[::1]:2"}, f.addresses())
}
