// Package ports gives tests loopback addresses for servers that restart or must know their address in advance, and addresses where
// nothing listens. A test that keeps its listener open can use port 0 instead.
//
// A TCP port is reserved by holding the UDP port of the same number, which works between processes and ends with the process.
package ports

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"testing"
	"time"
)

// The ports are below the ephemeral range, from which the kernel serves outgoing connections and listeners on port 0.
const firstPort, portCount = 12000, 8000

// reservations maps each address that was given out to its sockets.
var reservations sync.Map

// Addr returns a free HOST:PORT, reserved until the test ends.
func Addr(t testing.TB) string { return Range(t, 1) }

// Range is [Addr] for the first of count consecutive ports.
func Range(t testing.TB, count int) string {
	t.Helper()
	addr, err := Reserve(count)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		sockets, _ := reservations.LoadAndDelete(addr)
		release(sockets.([]*net.UDPConn))
	})
	return addr
}

// Reserve is [Range] outside a test. The ports are reserved until the process ends.
func Reserve(count int) (addr string, err error) {
	for range 100 {
		addr, err = reserveFrom(firstPort+rand.IntN(portCount-count), count)
		if err == nil {
			return addr, nil
		}
	}
	return "", fmt.Errorf("no free port: %w", err)
}

func reserveFrom(first, count int) (string, error) {
	var sockets []*net.UDPConn
	for port := first; port < first+count; port++ {
		socket, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1), Port: port})
		if err == nil {
			sockets = append(sockets, socket)
			err = checkBindable(port)
		}
		if err != nil {
			release(sockets)
			return "", err
		}
	}
	addr := sockets[0].LocalAddr().String()
	reservations.Store(addr, sockets)
	return addr, nil
}

func release(sockets []*net.UDPConn) {
	for _, socket := range sockets {
		_ = socket.Close() // it has sent nothing
	}
}

// AwaitFree waits until nothing listens at reserved addresses, and ignores other addresses. Call it before a server in the test's own
// process restarts: a child that any goroutine forks has a copy of every listener until its exec, so a listener can outlast its Close.
// It gives up after a minute, and the server's start then reports the address.
func AwaitFree(addrs ...string) {
	deadline := time.Now().Add(time.Minute)
	for _, addr := range addrs {
		if _, isReserved := reservations.Load(addr); !isReserved {
			continue
		}
		port := int(netip.MustParseAddrPort(addr).Port())
		for checkBindable(port) != nil && time.Now().Before(deadline) {
			time.Sleep(5 * time.Millisecond)
		}
	}
}

// checkBindable fails if something listens on a loopback port. It does not listen itself, since a forked child could keep that listener.
func checkBindable(port int) error {
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err != nil {
		return err
	}
	syscall.CloseOnExec(fd)
	err = syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1)
	if err == nil {
		err = syscall.Bind(fd, &syscall.SockaddrInet4{Port: port, Addr: [4]byte{127, 0, 0, 1}})
	}
	return errors.Join(err, syscall.Close(fd))
}
