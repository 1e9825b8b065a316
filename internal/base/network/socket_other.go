//go:build !linux

package network

import "net"

// ForRequests returns conn. Only Linux has a cheaper form of it.
func ForRequests(conn net.Conn) net.Conn { return conn }
