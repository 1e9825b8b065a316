//go:build !linux

package network

import (
	"net"
	"time"
)

func setUserTimeout(*net.TCPConn, time.Duration) {}
