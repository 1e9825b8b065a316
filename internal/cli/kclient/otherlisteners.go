package kclient

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/clientauth"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/listenerapi"
)

// Login returns the TLS settings and the login of the flags, for the server's other listeners.
func (f *Flags) Login() (*clientauth.Settings, error) { return f.auth.Settings() }

// IsOnCommandLine reports whether --server was given.
func (f *Flags) IsOnCommandLine() bool { return f.serverFlag.Changed }

// IsNamed reports whether the user has named a server, by the flag, the variable or a properties file.
func (f *Flags) IsNamed() bool {
	if f.IsOnCommandLine() || os.Getenv(serverVariable) != "" {
		return true
	}
	settings, err := f.auth.Settings() // whoever connects reports the error
	return err == nil && len(settings.Servers) > 0
}

// Node is a server that has answered.
type Node struct {
	listenerapi.Listeners
	listenerapi.Route
	// Unknown says why it has not told its listeners, or is nil.
	Unknown error

	hasTLS bool
}

// FindNode asks the first server that answers for its other listeners.
func (f *Flags) FindNode(ctx context.Context) (*Node, error) {
	var local localHosts
	client, seed, err := f.connect(ctx, kgo.WithHooks(&local))
	if err != nil {
		return nil, err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
	defer cancel()
	settings, _ := f.auth.Settings() // read before connecting
	n := &Node{hasTLS: settings.TLS}
	n.Listeners, n.Unknown = listenerapi.Fetch(ctx, client.SeedBrokers()[0]) // an advertised address may lead elsewhere
	_, isLocal := local.Load(seed)
	n.Route = listenerapi.Route{Dialed: seed, Arrived: n.Kafka, IsLocal: isLocal}
	return n, nil
}

var errWithoutTLS = errors.New("it has no TLS, although the Kafka listener has")

// Reach returns the HOST:PORT of one of the node's listeners, for a client that sends its login there. what names it in errors.
func (n *Node) Reach(l *listenerapi.Listener, what string) (address string, err error) {
	address, err = n.To(l)
	switch {
	case n.Unknown != nil:
		err = n.Unknown
	case err == nil && n.hasTLS && !l.TLS && !listenerapi.IsLoopback(address):
		err = errWithoutTLS
	}
	if err != nil {
		return "", fmt.Errorf("cannot use the %s of the server at %s: %w", what, n.Dialed, err)
	}
	return address, nil
}

// Misrouted is the error for an address of [Node.Reach] at which another server answers.
func (n *Node) Misrouted(address string) error {
	return fmt.Errorf("%s does not lead to the server at %s: %w", address, n.Dialed, listenerapi.ErrOtherServer)
}

// WarnOverridden tells the user, if --server was given, that a variable decides in its place.
func (f *Flags) WarnOverridden(c *cobra.Command, variable string) {
	if f.IsOnCommandLine() {
		cli.Warnf(c, "--server is not used, because %s is set", variable)
	}
}

// localHosts has the dialed addresses that are on this machine as its keys.
type localHosts struct{ sync.Map }

// OnBrokerConnect implements kgo.HookBrokerConnect.
func (hosts *localHosts) OnBrokerConnect(broker kgo.BrokerMetadata, _ time.Duration, conn net.Conn, err error) {
	if err != nil {
		return
	}
	own, _, _ := net.SplitHostPort(conn.LocalAddr().String())
	peer, _, _ := net.SplitHostPort(conn.RemoteAddr().String())
	if own == peer || net.ParseIP(peer).IsLoopback() {
		hosts.Store(net.JoinHostPort(broker.Host, strconv.Itoa(int(broker.Port))), true)
	}
}
