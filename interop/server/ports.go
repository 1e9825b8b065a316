package server

import (
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
)

// Ports are below the ephemeral range, where an outgoing connection could take that of a server that is restarting.
const firstPort, ports = 12000, 8000

// reservations holds a UDP socket for each port given out. It keeps other test processes from choosing the same number.
var reservations sync.Map

// FreeAddr returns a free loopback HOST:PORT, reserved until the process ends.
func FreeAddr() (addr string, err error) {
	for range 100 {
		addr = fmt.Sprint("127.0.0.1:", firstPort+rand.IntN(ports))
		if err = reserve(addr); err == nil {
			break
		}
	}
	return addr, err
}

func reserve(addr string) error {
	reservation, err := net.ListenPacket("udp", addr)
	if err != nil {
		return err
	}
	reservations.Store(addr, reservation)
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	return l.Close()
}
