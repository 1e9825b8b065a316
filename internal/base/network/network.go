// Package network opens a node's listeners and its connections to other nodes, so that a test can run whole nodes without sockets.
package network

import "net"

// Only package simulation replaces these, in a process of its own and before any node starts.
var (
	Listen = new(net.ListenConfig).Listen
	Dial   = new(net.Dialer).DialContext
)
