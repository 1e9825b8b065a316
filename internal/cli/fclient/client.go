// Package fclient connects the table commands to a server's Arrow Flight listener.
package fclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/base/cmdline"
	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/clientauth"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/listenerapi"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	variable       = "TIDEMARK_FLIGHT"
	defaultPort    = "9123"
	localAddress   = "127.0.0.1:" + defaultPort
	connectTimeout = 15 * time.Second
)

// Flags say which server a command talks to.
type Flags struct {
	staleReads bool
	address    string
	server     *kclient.Flags
}

// AddFlags adds the connection flags to c and its subcommands.
func AddFlags(c *cobra.Command) *Flags {
	f := &Flags{server: kclient.AddFlags(c)}
	c.PersistentFlags().StringVar(&f.address, "flight", "",
		"the server's Flight listener, or several with commas (default $"+variable+", that of --server, or "+localAddress+")")
	cli.NameValue(c.PersistentFlags(), "flight", "HOST:PORT")
	return f
}

// withPorts gives each of a list of addresses the form HOST:PORT.
func withPorts(addresses string) string {
	all, err := cmdline.Words.Split(addresses)
	if err != nil {
		return addresses // the attempt to connect names it
	}
	for i, address := range all {
		all[i] = strings.TrimPrefix(strings.TrimPrefix(address, "grpc://"), "grpc+tcp://")
		if _, _, err := net.SplitHostPort(all[i]); err != nil {
			all[i] = net.JoinHostPort(strings.Trim(all[i], "[]"), defaultPort)
		}
	}
	return strings.Join(all, ",")
}

// connect checks that a server answers, so that a wrong address is reported before any file is read.
func (f *Flags) connect(c *cobra.Command) (*tableclient.Client, error) {
	ctx := c.Context()
	settings, err := f.server.Login()
	if err != nil {
		return nil, err
	}
	named := cmp.Or(f.address, os.Getenv(variable))
	if named != f.address {
		f.server.WarnOverridden(c, variable)
	}
	if named != "" || !f.server.IsNamed() {
		return dial(ctx, withPorts(cmp.Or(named, localAddress)), settings)
	}
	address, settings, err := f.find(ctx, *settings)
	if err != nil {
		return nil, fmt.Errorf("%w\nTo name the Flight listener yourself, use --flight HOST:PORT or %s", err, variable)
	}
	return dial(ctx, address, settings)
}

// find asks the server for its Flight listener, and returns the address and the settings for it.
func (f *Flags) find(ctx context.Context, settings clientauth.Settings) (string, *clientauth.Settings, error) {
	node, err := f.server.FindNode(ctx)
	if err != nil {
		return "", nil, err
	}
	address, err := node.Reach(node.Flight, "Flight listener")
	if err != nil {
		return "", nil, err
	}
	settings.TLS = node.Flight.TLS
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	err = listenerapi.CheckFlight(ctx, address, node.Cluster, settings.Anonymous().Flight()...)
	switch {
	case errors.Is(err, listenerapi.ErrOtherServer):
		return "", nil, node.Misrouted(address)
	case err != nil:
		return "", nil, fmt.Errorf("cannot reach %s, the Flight listener of the server at %s: %w", address, node.Dialed, err)
	}
	return address, &settings, nil
}

func dial(ctx context.Context, address string, settings *clientauth.Settings) (*tableclient.Client, error) {
	client, err := tableclient.Dial(address, settings.Flight()...)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	if _, err = client.ListDatabases(ctx); err == nil || status.Code(err) == codes.PermissionDenied {
		return client, nil
	}
	_ = client.Close()
	switch {
	case status.Code(err) == codes.Unauthenticated:
		return nil, err
	case strings.Contains(err.Error(), "refused"): // gRPC keeps only the text of a dial error
		return nil, fmt.Errorf("nothing listens at %s; start a server with 'tidemark serve', or name another with --flight", address)
	case ctx.Err() != nil, strings.Contains(err.Error(), context.DeadlineExceeded.Error()):
		return nil, fmt.Errorf("cannot talk to %s, which does not answer; if its node hangs, name others too with --flight; also, %s: %w", address, settings.Hint(), err)
	}
	return nil, fmt.Errorf("cannot talk to %s; --flight takes the address that the server prints for Flight, and %s: %w", address, settings.Hint(), err)
}

// AddStaleReads adds the flag --stale-reads, which [Flags.With] applies.
func (f *Flags) AddStaleReads(c *cobra.Command) {
	c.Flags().BoolVar(&f.staleReads, "stale-reads", false, "read a table although its view, ingestion or capture has stopped")
}

// With runs do with a connected client, and prints the warnings of its calls.
func (f *Flags) With(c *cobra.Command, do func(context.Context, *tableclient.Client) error) error {
	client, err := f.connect(c)
	if err != nil {
		return err
	}
	defer func() { _ = client.Close() }()
	ctx := c.Context()
	if f.staleReads {
		ctx = tableclient.WithStaleReads(ctx)
	}
	var shown sync.Map // a command may make several reads
	return do(tableclient.WithWarnings(ctx, func(warning string) {
		if _, isRepeated := shown.LoadOrStore(warning, true); !isRepeated {
			cli.Warnf(c, "%s", warning)
		}
	}), client)
}

// TableFunc is the work of a command on a table.
type TableFunc func(context.Context, *tableclient.Client, *protocol.Table) error

// WithTable is With for a command on an existing table.
func (f *Flags) WithTable(c *cobra.Command, name string, do TableFunc) error {
	return f.withTable(c, name, (*tableclient.Client).DescribeTable, do)
}

// WithBriefTable is WithTable for a command that does not need all of the table's buckets.
func (f *Flags) WithBriefTable(c *cobra.Command, name string, do TableFunc) error {
	return f.withTable(c, name, (*tableclient.Client).DescribeTableBriefly, do)
}

func (f *Flags) withTable(
	c *cobra.Command, name string, describe func(*tableclient.Client, context.Context, string) (*protocol.Table, error), do TableFunc,
) error {
	return f.With(c, func(ctx context.Context, client *tableclient.Client) error {
		table, err := describe(client, ctx, name)
		if err != nil {
			return err
		}
		return do(ctx, client, table)
	})
}

// CompleteTable offers table names for a command's first argument.
func (f *Flags) CompleteTable(c *cobra.Command, args []string, _ string) (names []string, _ cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveDefault
	}
	ctx, cancel := context.WithTimeout(c.Context(), 2*time.Second)
	defer cancel()
	c.SetContext(ctx)
	_ = f.With(c, func(ctx context.Context, client *tableclient.Client) (err error) { // no server, no names
		names, err = client.ListTables(ctx, "")
		return err
	})
	for i, name := range names {
		names[i] = ShortName(name)
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}

// ShortName leaves out the default database.
func ShortName(name string) string {
	if database, table := protocol.SplitName(name); database == protocol.DefaultDatabase && !strings.Contains(table, ".") {
		return table
	}
	return name
}
