package kclient

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/base/cmdline"
	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/clientauth"
)

// DefaultServer is where `tidemark serve` listens for Kafka clients by default.
const DefaultServer = "127.0.0.1:9092"

const serverVariable = "TIDEMARK_SERVER"

// RequestTimeout bounds how long a command waits for an answer from the server.
const RequestTimeout = 15 * time.Second

// Flags say which server a command talks to.
type Flags struct {
	Servers []string

	auth       *clientauth.Flags
	serverFlag *pflag.Flag
}

// AddFlags adds the connection flags to c and its subcommands.
func AddFlags(c *cobra.Command) *Flags {
	f := &Flags{auth: clientauth.AddFlags(c)}
	c.PersistentFlags().StringSliceVarP(&f.Servers, "server", "s", []string{DefaultServer},
		"the server to connect to; for a cluster several, separated by commas; or set TIDEMARK_SERVER")
	cli.NameValue(c.PersistentFlags(), "server", "HOST:PORT")
	cli.SplitAs(c.PersistentFlags(), "server", cmdline.Words)
	f.serverFlag = c.PersistentFlags().Lookup("server")
	if servers := os.Getenv(serverVariable); servers != "" {
		f.Servers = strings.Fields(strings.ReplaceAll(servers, ",", " "))
	}
	return f
}

// newClient creates a client with the servers, TLS and login of the flags.
func (f *Flags) newClient(opts ...kgo.Opt) (*kgo.Client, error) {
	settings, err := f.auth.Settings()
	if err != nil {
		return nil, err
	}
	if len(settings.Servers) > 0 && !f.IsOnCommandLine() && os.Getenv(serverVariable) == "" {
		f.Servers = settings.Servers
	}
	return kgo.NewClient(append(append(settings.Kafka(), kgo.SeedBrokers(f.Servers...)), opts...)...)
}

const dialTimeout = 5 * time.Second

// Connect creates a client and checks that a server answers, so that a wrong address is reported at once and in plain
// words. The caller closes the client.
func (f *Flags) Connect(ctx context.Context, opts ...kgo.Opt) (*kgo.Client, error) {
	client, _, err := f.connect(ctx, opts...)
	return client, err
}

// connect also returns the HOST:PORT of the client's first seed.
func (f *Flags) connect(ctx context.Context, opts ...kgo.Opt) (_ *kgo.Client, seed string, _ error) {
	opts = append([]kgo.Opt{
		kgo.ClientID("tidemark-cli"),
		kgo.RetryTimeout(RequestTimeout),
		kgo.DialTimeout(dialTimeout),
	}, opts...)
	client, err := f.newClient(opts...)
	if err != nil {
		return nil, "", err
	}
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
	defer cancel()
	first, err := skipSilentSeeds(ctx, client, f.Servers)
	if err == nil {
		err = client.Ping(ctx)
	}
	if err != nil {
		client.Close()
		return nil, "", f.unreachable(err)
	}
	return client, f.addresses()[first], nil
}

// Admin is connect for commands that only administer.
func (f *Flags) Admin(ctx context.Context) (*kadm.Client, error) {
	client, err := f.Connect(ctx)
	if err != nil {
		return nil, err
	}
	admin := kadm.NewClient(client)
	admin.SetTimeoutMillis(int32(RequestTimeout.Milliseconds()))
	return admin, nil
}

// Administers returns the RunE of a command that needs only an administrator's connection and its arguments.
func (f *Flags) Administers(
	output *cli.OutputFlag, do func(c *cobra.Command, admin *kadm.Client, args []string, asJSON bool) error,
) func(*cobra.Command, []string) error {
	return func(c *cobra.Command, args []string) error {
		asJSON, err := output.JSON(c)
		if err != nil {
			return err
		}
		admin, err := f.Admin(c.Context())
		if err != nil {
			return err
		}
		defer admin.Close()
		return do(c, admin, args, asJSON)
	}
}

// addresses are the servers, with the port that is used where none was given.
func (f *Flags) addresses() []string {
	addresses := slices.Clone(f.Servers)
	for i, a := range addresses {
		if _, _, err := net.SplitHostPort(a); err != nil {
			addresses[i] = net.JoinHostPort(strings.Trim(a, "[]"), "9092")
		}
	}
	return addresses
}

// unreachable explains a failure to reach any server.
func (f *Flags) unreachable(err error) error {
	var dns *net.DNSError
	servers := strings.Join(f.addresses(), ", ")
	switch {
	case errors.Is(err, context.Canceled):
		return err
	case errors.Is(err, syscall.ECONNREFUSED):
		return fmt.Errorf("nothing listens at %s; start a server with 'tidemark serve', or name another with --server: %w", servers, err)
	case errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET), strings.Contains(err.Error(), "tls alert"), strings.Contains(err.Error(), "remote error: tls"):
		settings, _ := f.auth.Settings() // read before connecting
		return fmt.Errorf("%s closed the connection; %s: %w", servers, settings.Hint(), err)
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return fmt.Errorf("the certificate of %s is not trusted; name its authority with --tls-ca: %w", servers, err)
	case errors.As(err, &dns):
		return fmt.Errorf("the name %q does not resolve; check --server: %w", dns.Name, err)
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("no answer from %s within %v; is it a Kafka listener?: %w", servers, RequestTimeout, err)
	}
	return fmt.Errorf("cannot talk to %s: %w", servers, err)
}
