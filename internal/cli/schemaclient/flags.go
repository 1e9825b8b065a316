// Package schemaclient connects commands to a schema registry.
package schemaclient

import (
	"cmp"
	"errors"
	"net/url"
	"os"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli/clientauth"
	"github.com/tidemark-io/tidemark/internal/format/schema/registryclient"
)

const (
	urlVariable  = "TIDEMARK_REGISTRY"
	localAddress = "127.0.0.1:9180/registry"
)

// Flags say where the registry is.
type Flags struct{ url string }

// Add adds --registry to c and its subcommands.
func (f *Flags) Add(c *cobra.Command) {
	c.PersistentFlags().StringVar(&f.url, "registry", "", "the URL of the schema registry (default $"+urlVariable+", or http://"+localAddress+")")
}

// Given reports whether the user has named a registry.
func (f *Flags) Given() bool { return f.url != "" || os.Getenv(urlVariable) != "" }

// Client returns a client that logs in with the command's login. It does not connect.
func (f *Flags) Client(login *clientauth.Settings) (*registryclient.Client, error) {
	address := cmp.Or(f.url, os.Getenv(urlVariable), "http://"+localAddress)
	server, err := url.Parse(address)
	if err != nil || (server.Scheme != "http" && server.Scheme != "https") || server.Host == "" || server.RawQuery != "" {
		return nil, errors.New("--registry takes a URL such as http://" + localAddress)
	}
	return registryclient.New(address, login.HTTP(server)), nil
}
