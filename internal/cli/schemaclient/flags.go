// Package schemaclient connects commands to a schema registry.
package schemaclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"sync/atomic"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/listenerapi"
	"github.com/tidemark-io/tidemark/internal/format/schema/registryclient"
)

const (
	urlVariable = "TIDEMARK_REGISTRY"
	path        = "/registry"
	localURL    = "http://127.0.0.1:9180" + path
)

// Flags say where the registry is.
type Flags struct{ url string }

// Add adds --registry to c and its subcommands.
func (f *Flags) Add(c *cobra.Command) {
	c.PersistentFlags().StringVar(&f.url, "registry", "", "the URL of the schema registry (default $"+urlVariable+", or the server's own)")
}

// ForRecords returns a client of the registry that has the schemas of a server's records. That may be another service.
func (f *Flags) ForRecords(c *cobra.Command, server *kclient.Flags) (*registryclient.Client, error) {
	if named := cmp.Or(f.url, os.Getenv(urlVariable)); named != "" {
		return clientOf(c, server, named)
	}
	client, err := find(c.Context(), server)
	if errors.Is(err, listenerapi.ErrUnsupported) && !server.IsNamed() {
		return clientOf(c, server, localURL)
	}
	return client, err
}

// Client returns a client for a command that needs only the registry.
func (f *Flags) Client(c *cobra.Command, server *kclient.Flags) (*registryclient.Client, error) {
	named := cmp.Or(f.url, os.Getenv(urlVariable))
	if named != f.url {
		server.WarnOverridden(c, urlVariable)
	}
	if named != "" || !server.IsNamed() {
		return clientOf(c, server, cmp.Or(named, localURL))
	}
	return find(c.Context(), server)
}

const remedy = "%w\nTo name the schema registry yourself, use --registry URL or " + urlVariable

// find asks a server for its registry.
func find(ctx context.Context, server *kclient.Flags) (*registryclient.Client, error) {
	node, err := server.FindNode(ctx)
	if err != nil {
		return nil, fmt.Errorf(remedy, err)
	}
	address, err := node.Reach(node.HTTP, "HTTP listener")
	if err != nil {
		return nil, fmt.Errorf(remedy, err)
	}
	found := &url.URL{Scheme: "http", Host: address, Path: path}
	if node.HTTP.TLS {
		found.Scheme = "https"
	}
	login, _ := server.Login() // read before connecting
	client := login.HTTP(found)
	client.Transport = &checkedTransport{node: node, anonymous: login.Anonymous().HTTP(found).Transport, next: client.Transport}
	return registryclient.New(found.String(), client), nil
}

// checkedTransport sends nothing before it knows that the listener belongs to the node's cluster. It asks only then, because most
// records need no registry.
type checkedTransport struct {
	node            *kclient.Node
	anonymous, next http.RoundTripper
	isChecked       atomic.Bool
}

// RoundTrip implements http.RoundTripper.
func (t *checkedTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if t.isChecked.Load() {
		return t.next.RoundTrip(r)
	}
	err := listenerapi.CheckHTTP(r.Context(), t.anonymous, r.URL, t.node.Cluster)
	if errors.Is(err, listenerapi.ErrOtherServer) {
		err = fmt.Errorf(remedy, t.node.Misrouted(r.URL.Host))
	}
	if err != nil {
		return nil, err
	}
	t.isChecked.Store(true)
	return t.next.RoundTrip(r)
}

// clientOf returns a client that logs in with the command's login. It does not connect.
func clientOf(c *cobra.Command, server *kclient.Flags, address string) (*registryclient.Client, error) {
	login, err := server.Login()
	if err != nil {
		return nil, err
	}
	parsed, err := url.Parse(address)
	if err != nil || (parsed.Scheme != "http" && parsed.Scheme != "https") || parsed.Host == "" || parsed.RawQuery != "" {
		return nil, cli.Usagef(c, "--registry takes a URL such as %s", localURL)
	}
	return registryclient.New(address, login.HTTP(parsed)), nil
}
