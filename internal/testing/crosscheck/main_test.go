package main

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAFaultOfOnePlatformIsFoundOnlyThere(t *testing.T) {
	t.Chdir(t.TempDir())
	require.NoError(t, os.WriteFile("go.mod", []byte("module example\n"), 0o600))
	require.NoError(t, os.WriteFile("a.go", []byte("package a\n\nfunc F() int { return g() }\n"), 0o600))
	require.NoError(t, os.WriteFile("a_linux.go", []byte("package a\n\nfunc g() int { return 1 }\n"), 0o600))
	require.NoError(t, check("linux/arm64", []string{"."}))
	require.ErrorContains(t, check("windows/amd64", []string{"."}), "undefined: g")
}
