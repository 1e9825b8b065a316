//go:build !linux

package network

import (
	"net"
	"time"
)

func limitRetransmissions(*net.TCPConn, time.Duration) {}
