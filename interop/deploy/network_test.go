//go:build peers

package deploy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// gateway is the address of the tests on the pods' network.
const gateway = "10.77.0.1"

// Hosts files stand in for DNS: one for the pods, and one for the tests' own clients. Go reads them again every 5 s.
func podHosts() string    { return filepath.Join(scratch, "pod-hosts") }
func clientHosts() string { return filepath.Join(scratch, "client-hosts") }

func prepareNetwork() error {
	noServers := filepath.Join(scratch, "resolv.conf")
	return errors.Join(
		writeHosts(podHosts(), nil), writeHosts(clientHosts(), nil), os.WriteFile(noServers, nil, 0o644),
		bind(clientHosts(), "/etc/hosts"), bind(noServers, "/etc/resolv.conf"),
		syscall.Mount("tmpfs", "/run", "tmpfs", 0, ""), // for the names of network namespaces, and buildah's locks
		ip("link set lo up", "link add pods address 02:00:00:00:00:01 type bridge", "address add "+gateway+"/16 dev pods", "link set pods up"),
	)
}

func bind(source, target string) error { return syscall.Mount(source, target, "", syscall.MS_BIND, "") }

func ip(commands ...string) error {
	_, err := try(context.Background(), strings.Join(commands, "\n")+"\n", "ip", "-batch", "-")
	return err
}

// writeHosts overwrites the file in one write of a fixed size, because it is mounted and may be read at any time.
func writeHosts(name string, lines []string) error {
	file, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(file, "%-4095s\n", "127.0.0.1 localhost\n"+strings.Join(lines, "\n")+"\n")
	return errors.Join(err, file.Close())
}

var networks atomic.Int32

// podNetwork is a network namespace with an address that no earlier one had.
type podNetwork struct{ name, address string }

func newPodNetwork() (podNetwork, error) {
	number := networks.Add(1)
	n := podNetwork{name: fmt.Sprint("pod", number), address: fmt.Sprint("10.77.1.", number)}
	err := ip("netns add "+n.name, "link add "+n.name+" type veth peer name eth0 netns "+n.name, "link set "+n.name+" master pods up")
	if err != nil {
		return n, err
	}
	inside := "link set lo up\naddress add " + n.address + "/16 dev eth0\nlink set eth0 up\n"
	_, err = try(context.Background(), inside, "ip", "-netns", n.name, "-batch", "-")
	return n, err
}

func (n podNetwork) remove() error { return ip("link delete "+n.name, "netns delete "+n.name) }

// listenForPods opens a port that pods can reach, until the test ends.
func listenForPods(t *testing.T) net.Listener {
	listener, err := net.Listen("tcp", gateway+":0")
	require.NoError(t, err)
	t.Cleanup(func() { _ = listener.Close() })
	return listener
}

// forward lets pods reach a server on the tests' loopback, and returns the address for them.
func forward(t *testing.T, target string) string {
	listener := listenForPods(t)
	pipe := func(to, from net.Conn) {
		_, _ = io.Copy(to, from)
		_ = to.Close()
	}
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			upstream, err := net.Dial("tcp", target)
			if err != nil {
				_ = client.Close()
				continue
			}
			go pipe(upstream, client)
			go pipe(client, upstream)
		}
	}()
	return listener.Addr().String()
}
