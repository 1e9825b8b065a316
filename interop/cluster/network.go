package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"

	"github.com/tidemark-io/tidemark/interop/server"
)

// outerVariable holds the network namespace of the process that called [Isolated].
const outerVariable = "INTEROP_OUTER_NETWORK"

// ClientMachine is the number of the machine that has this process, and so the clients and the store. A node's machine has its id.
const ClientMachine = 9

// The ports on a [Network] by which packets are dropped.
const (
	etcdPort   = 2379 // and the next
	storePort  = 9000
	kafkaPort  = 9092
	flightPort = 9123
)

func ownNamespace() string {
	name, _ := os.Readlink("/proc/self/ns/net") // without a name, no process counts as isolated
	return name
}

// Isolated returns a command that runs this program in new network and mount namespaces, which have no way out. It needs root.
func Isolated(ctx context.Context, args ...string) *exec.Cmd {
	command := exec.CommandContext(ctx, "/proc/self/exe", args...)
	command.Env = append(os.Environ(), outerVariable+"="+ownNamespace(), "PATH="+os.Getenv("PATH")+":/usr/sbin:/sbin", "NO_PROXY=*", "no_proxy=*")
	command.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Unshareflags: syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL}
	return command
}

// IsIsolated reports whether [Isolated] has started this process.
func IsIsolated() bool {
	outer := os.Getenv(outerVariable)
	return outer != "" && outer != ownNamespace()
}

// Network is machines for nodes and one for clients, each a network namespace, and a router between them that can drop packets without telling the sender.
// Unlike behind a [Proxy], TCP then backs off. The network ends with the process.
type Network struct {
	rules []string // that drop packets
}

func host(machine int32) string { return fmt.Sprintf("10.77.%d.1", machine) }

func namespace(machine int32) string { return fmt.Sprint("machine", machine) }

// NewNetwork may be called once in a process that [IsIsolated], for up to eight nodes.
func NewNetwork(nodes int32) (*Network, error) {
	if !IsIsolated() {
		return nil, errors.New("the process has no network namespace of its own")
	}
	if err := syscall.Mount("tmpfs", "/run", "tmpfs", 0, ""); err != nil { // for the names of namespaces
		return nil, err
	}
	commands := []string{"netns add router", "netns exec router sysctl -w net.ipv4.ip_forward=1"}
	machines := []int32{ClientMachine}
	for id := range nodes {
		machines = append(machines, id+1)
	}
	for _, machine := range machines {
		name := namespace(machine)
		create := "netns add " + name
		if machine == ClientMachine {
			create = fmt.Sprintf("netns attach %s %d", name, os.Getpid())
		}
		gateway := fmt.Sprintf("10.77.%d.254", machine)
		commands = append(commands, create,
			fmt.Sprintf("-n router link add name %s type veth peer name eth0 netns %s", name, name),
			fmt.Sprintf("-n router address add %s/24 dev %s", gateway, name),
			fmt.Sprintf("-n router link set dev %s up", name),
			fmt.Sprintf("-n %s address add %s/24 dev eth0", name, host(machine)),
			fmt.Sprintf("-n %s link set dev eth0 up", name),
			fmt.Sprintf("-n %s link set dev lo up", name),
			fmt.Sprintf("-n %s route add 10.77.0.0/16 via %s", name, gateway))
	}
	for _, command := range commands {
		if out, err := exec.Command("ip", strings.Fields(command)...).CombinedOutput(); err != nil {
			return nil, fmt.Errorf("ip %s: %w: %s", command, err, out)
		}
	}
	return &Network{}, nil
}

// Machine returns where a node runs.
func (*Network) Machine(node int32) server.Machine {
	return server.Machine{Namespace: namespace(node), Host: host(node)}
}

// ServeStore serves a handler of S3's requests until the process ends, and returns the nodes' --store.
func (*Network) ServeStore(store http.Handler, bucket string) (string, error) {
	listener, err := net.Listen("tcp", fmt.Sprint(host(ClientMachine), ":", storePort))
	if err != nil {
		return "", err
	}
	go func() { _ = http.Serve(listener, store) }()
	return fmt.Sprintf("s3://%s?endpoint=http://%s", bucket, listener.Addr()), nil
}

// Cut begins a fault around a node, which lasts until [Network.Heal].
func (n *Network) Cut(fault Fault, node int32) error {
	n.rules = fault.rules(node, node%3+1, (node+1)%3+1)
	return changeRules("add", n.rules)
}

// CutBetween drops the packets between two sets of machines, until [Network.Heal] or [Network.HealLink].
func (n *Network) CutBetween(some, others []int32) error {
	n.rules = nil
	for _, machine := range some {
		n.rules = append(n.rules, between(machine, others...)...)
	}
	return changeRules("add", n.rules)
}

// HealLink ends a part of [Network.CutBetween].
func (n *Network) HealLink(machine, other int32) error {
	healed := between(machine, other)
	n.rules = slices.DeleteFunc(n.rules, func(rule string) bool { return slices.Contains(healed, rule) })
	return changeRules("delete", healed)
}

// Heal lets all packets pass again.
func (n *Network) Heal() error { return changeRules("delete", n.rules) }

func changeRules(verb string, rules []string) error {
	var batch strings.Builder
	for _, rule := range rules {
		fmt.Fprintf(&batch, "rule %s %s blackhole\n", verb, rule)
	}
	command := exec.Command("ip", "-n", "router", "-batch", "-")
	command.Stdin = strings.NewReader(batch.String())
	if out, err := command.CombinedOutput(); err != nil {
		return fmt.Errorf("ip %s: %w: %s", &batch, err, out)
	}
	return nil
}
