// Package listenerapi lets a client that has a node's Kafka address find its other listeners.
package listenerapi

import (
	"context"
	"errors"
	"fmt"
	"net"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/tagcall"
)

// Listeners describes the listeners of one node. A listener that is off is nil.
type Listeners struct {
	// Kafka is the HOST:PORT of the node's end of the connection that asks.
	Kafka string `json:"kafka"`
	// Cluster is the id by which the other listeners are recognized.
	Cluster string    `json:"cluster"`
	Flight  *Listener `json:"flight,omitempty"`
	HTTP    *Listener `json:"http,omitempty"`
}

// Listener says where and how a node listens.
type Listener struct {
	// Address is the advertised HOST:PORT if IsAdvertised, and otherwise the bound one.
	Address      string `json:"address"`
	IsAdvertised bool   `json:"advertised,omitempty"`
	TLS          bool   `json:"tls,omitempty"`
}

// Errors of [Fetch] and [Route.To].
var (
	ErrUnsupported = errors.New("it does not tell its other addresses, as releases up to 0.11.0 and Apache Kafka do not")
	ErrOff         = errors.New("it has none")
)

// Fetch asks a node.
func Fetch(ctx context.Context, node kmsg.Requestor) (Listeners, error) {
	var found Listeners
	err := tagcall.Call(ctx, node, kafkaext.ListenersTag, nil, &found)
	if err == nil && found.Kafka == "" {
		err = ErrUnsupported
	}
	return found, err
}

// Route is how a client has reached a node's Kafka listener.
type Route struct {
	// Dialed is the client's HOST:PORT for the node, and Arrived is [Listeners.Kafka].
	Dialed, Arrived string
	// IsLocal says that the dialed host is the client's own machine.
	IsLocal bool
}

// To returns the HOST:PORT at which the client reaches another listener of the node. If ports are forwarded, another server
// may listen there: check that with [CheckFlight] or [CheckHTTP].
func (r Route) To(l *Listener) (string, error) {
	if l == nil {
		return "", ErrOff
	}
	host, port, err := net.SplitHostPort(l.Address)
	dialedHost, _, dialedErr := net.SplitHostPort(r.Dialed)
	arrivedHost, _, arrivedErr := net.SplitHostPort(r.Arrived)
	if err := errors.Join(err, dialedErr, arrivedErr); err != nil {
		return "", err
	}
	switch {
	case host == "", net.ParseIP(host).IsUnspecified(), !l.IsAdvertised && host == arrivedHost:
		return net.JoinHostPort(dialedHost, port), nil // a certificate has the name that the user knows
	case !r.IsLocal && IsLoopback(l.Address):
		return "", fmt.Errorf("it is at %s, which only the server's own machine can reach", l.Address)
	}
	return l.Address, nil
}

// IsLoopback reports whether a HOST:PORT leads to the machine that dials it.
func IsLoopback(address string) bool {
	host, _, _ := net.SplitHostPort(address)
	return host == "localhost" || net.ParseIP(host).IsLoopback()
}
