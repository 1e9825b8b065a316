package clusterfiles

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/tidemark-io/tidemark/internal/node/config"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// node is a node of the cluster, as its settings describe it.
type node struct {
	id   int32
	name string // of its directory
	// kafka and etcd are the HOST:PORT at which it is reached. etcd is unused unless it votes.
	kafka, etcd string
	hosts       []string // all that it advertises to clients
	// hasSixthPort is set if a node without the default ports has one for PostgreSQL clients.
	hasSixthPort bool
}

// ports are the listening ports of a node. etcd also takes the next one.
// postgres is 0 if the node has none.
type ports struct{ kafka, flight, http, etcd, postgres int }

const (
	defaultPort = 9092
	// portsPerNode is how many consecutive ports a node takes if it does not have the default ones.
	portsPerNode = 5
)

func portsFrom(kafka int) ports {
	if kafka == defaultPort {
		return ports{kafka: defaultPort, flight: 9123, http: 9180, etcd: 2379, postgres: 9432}
	}
	return ports{kafka: kafka, flight: kafka + 1, http: kafka + 2, etcd: kafka + 3}
}

func (n node) ports() ports {
	_, port, _ := net.SplitHostPort(n.kafka) // it was checked
	kafka, _ := strconv.Atoi(port)
	p := portsFrom(kafka)
	if n.hasSixthPort && p.postgres == 0 {
		p.postgres = kafka + portsPerNode
	}
	return p
}

// unusualFlightAddresses returns the Flight listeners of all nodes with commas, or nothing if all have the default port.
func unusualFlightAddresses(nodes []node) string {
	if !slices.ContainsFunc(nodes, func(n node) bool { return n.ports().kafka != defaultPort }) {
		return ""
	}
	addresses := make([]string, len(nodes))
	for i, n := range nodes {
		host, _, _ := net.SplitHostPort(n.kafka) // it was checked
		addresses[i] = join(host, n.ports().flight)
	}
	return strings.Join(addresses, ",")
}

func (p ports) all() []int {
	all := []int{p.kafka, p.flight, p.http, p.etcd, p.etcd + 1}
	if p.postgres != 0 {
		all = append(all, p.postgres)
	}
	return all
}

func hostOf(address string) string {
	host, _, _ := net.SplitHostPort(address) // it was checked
	return host
}

func join(host string, port int) string { return net.JoinHostPort(host, strconv.Itoa(port)) }

func isLoopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }

var hostName = regexp.MustCompile(`^[a-z0-9]([a-z0-9_-]*[a-z0-9])?(\.[a-z0-9]([a-z0-9_-]*[a-z0-9])?)*$`)

// parseNode reads HOST or HOST:PORT.
func parseNode(id int32, text string) (node, error) {
	text = strings.ToLower(strings.TrimSpace(text))
	host, portText, err := net.SplitHostPort(text)
	if err != nil {
		host = strings.Trim(text, "[]")
		portText = strconv.Itoa(defaultPort)
	}
	ip := net.ParseIP(host)
	if (ip == nil && !hostName.MatchString(host)) || ip.IsUnspecified() {
		return node{}, fmt.Errorf("%q is not a name or address at which a node can be reached", text)
	}
	port, err := strconv.Atoi(portText)
	if highest := 1<<16 - portsPerNode; err != nil || port < 1 || port > highest {
		return node{}, fmt.Errorf("%s: the port is not a number from 1 to %d", text, highest)
	}
	name := strings.ReplaceAll(host, ":", "_")
	if port != defaultPort {
		name += fmt.Sprint("-", port)
	}
	return node{id: id, name: name, kafka: join(host, port), etcd: join(host, portsFrom(port).etcd), hosts: []string{host}}, nil
}

// appendNodes adds nodes with the next ids.
func appendNodes(nodes []node, texts []string, hasSixthPort bool) ([]node, error) {
	for _, text := range texts {
		id := int32(1)
		if len(nodes) > 0 {
			id = nodes[len(nodes)-1].id + 1
		}
		n, err := parseNode(id, text)
		if err != nil {
			return nil, err
		}
		n.hasSixthPort = hasSixthPort
		if n.ports().postgres >= 1<<16 {
			return nil, fmt.Errorf("%s leaves no port for PostgreSQL clients", n.kafka)
		}
		if slices.Contains([]string{authorityDir, caFile, profileFile}, n.name) {
			return nil, fmt.Errorf("%s is also the name of one of the cluster's files; use the node's full name", n.name)
		}
		for _, other := range nodes {
			if err := checkPair(other, n); err != nil {
				return nil, err
			}
		}
		nodes = append(nodes, n)
	}
	return nodes, nil
}

func checkPair(a, b node) error {
	hostA, hostB := hostOf(a.kafka), hostOf(b.kafka)
	samePort := slices.ContainsFunc(a.ports().all(), func(port int) bool { return slices.Contains(b.ports().all(), port) })
	switch {
	case a.name == b.name:
		return fmt.Errorf("the cluster would have %s twice", a.name)
	case hostA == hostB && samePort:
		return fmt.Errorf("%s and %s would use the same port: each takes %d in a row", a.kafka, b.kafka, len(b.ports().all()))
	case isLoopback(hostA) != isLoopback(hostB):
		return fmt.Errorf("%s and %s cannot reach each other: only one is a loopback address", hostA, hostB)
	}
	return nil
}

// sharesMachine reports whether a node may run beside another, and so needs a data directory of its own.
func (n node) sharesMachine(all []node) bool {
	host := hostOf(n.kafka)
	return isLoopback(host) || slices.ContainsFunc(all, func(other node) bool { return other.id != n.id && hostOf(other.kafka) == host })
}

// readNodes reads the settings in a cluster's directory. It returns the nodes by id, and the settings of the first.
func readNodes(dir string) (nodes []node, first config.Server, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, first, err
	}
	settings := map[int32]config.Server{}
	for _, entry := range entries {
		file := filepath.Join(dir, entry.Name(), settingsFile)
		if !entry.IsDir() || !exists(file) {
			continue
		}
		n, server, err := readNode(file)
		if err != nil {
			return nil, first, err
		}
		if _, twice := settings[n.id]; twice {
			return nil, first, fmt.Errorf("%s: another node has the id %d too", file, n.id)
		}
		settings[n.id] = server
		nodes = append(nodes, n)
	}
	if len(nodes) == 0 {
		return nil, first, fmt.Errorf("%s has no NODE/%s; name the directory that 'tidemark cluster init' wrote", dir, settingsFile)
	}
	slices.SortFunc(nodes, func(a, b node) int { return cmp.Compare(a.id, b.id) })
	return nodes, settings[nodes[0].id], nil
}

func readNode(file string) (node, config.Server, error) {
	loaded, err := config.Load(config.Sources{Flags: map[string][]string{config.FileKey: {file}}})
	if err != nil {
		return node{}, config.Server{}, err
	}
	s := loaded.Server
	if s.Kafka[0].Advertise == "" || len(s.EtcdVoters) == 0 {
		return node{}, s, fmt.Errorf("%s lacks kafka-advertise or etcd-voters", file)
	}
	n := node{id: s.NodeID, name: filepath.Base(filepath.Dir(file)), kafka: auth.Address(s.Kafka[0].Advertise)}
	n.etcd = join(hostOf(n.kafka), n.ports().etcd)
	n.hasSixthPort = strings.HasSuffix(s.Tables.PostgresListen, fmt.Sprint(":", n.ports().kafka+portsPerNode))
	for _, voter := range s.EtcdVoters {
		if voter.NodeID == n.id {
			n.etcd = voter.Address
		}
	}
	for _, l := range append(slices.Clone(s.Kafka), s.Tables.Flight) {
		address := l.Advertise
		if address != "" {
			n.hosts = append(n.hosts, hostOf(auth.Address(address)))
		}
	}
	return n, s, nil
}

// chooseVoters keeps the current voters that are still nodes, and adds the nodes with the lowest ids. wanted may be 0 for the
// default: as many as before, and three as soon as there are three nodes.
func chooseVoters(nodes []node, current []config.EtcdVoter, wanted int) ([]config.EtcdVoter, error) {
	if wanted == 0 {
		wanted = max(len(current), 1)
		if len(nodes) >= 3 {
			wanted = max(wanted, 3)
		}
	}
	var voters, spare []config.EtcdVoter
	for _, n := range nodes {
		voter := config.EtcdVoter{NodeID: n.id, Address: n.etcd}
		if slices.ContainsFunc(current, func(v config.EtcdVoter) bool { return v.NodeID == n.id }) {
			voters = append(voters, voter)
		} else {
			spare = append(spare, voter)
		}
	}
	switch {
	case !slices.Contains([]int{1, 3, 5}, wanted):
		return nil, fmt.Errorf("a cluster has 1, 3 or 5 voters, not %d", wanted)
	case wanted > len(nodes):
		return nil, fmt.Errorf("%d voters need as many nodes, and there are %d", wanted, len(nodes))
	case wanted < len(voters):
		return nil, fmt.Errorf("the cluster has %d voters; to have fewer, first remove their nodes and delete their directories here", len(voters))
	}
	voters = append(voters, spare[:wanted-len(voters)]...)
	slices.SortFunc(voters, func(a, b config.EtcdVoter) int { return cmp.Compare(a.NodeID, b.NodeID) })
	return voters, nil
}
