// Package network opens a node's listeners and its connections to other nodes, so that a test can run whole nodes without sockets.
// It also makes connections notice a peer whose packets are lost.
package network

import (
	"context"
	"net"
)

// Only package simulation replaces these, in a process of its own and before any node starts.
var (
	Listen = new(net.ListenConfig).Listen
	// Dial applies [DetectSilence] with [SilenceTimeout].
	Dial = dial
)

func dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	if err == nil {
		DetectSilence(conn, SilenceTimeout)
	}
	return conn, err
}
