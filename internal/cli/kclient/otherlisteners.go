package kclient

import (
	"slices"

	"github.com/tidemark-io/tidemark/internal/cli/clientauth"
)

// Login returns the TLS settings and the login of the flags, for the server's other listeners.
func (f *Flags) Login() (*clientauth.Settings, error) { return f.auth.Settings() }

// IsDefault reports whether the server is [DefaultServer]. Call it after [Flags.Connect], which may take another from a file.
func (f *Flags) IsDefault() bool { return slices.Equal(f.Servers, []string{DefaultServer}) }
