package cluster

import (
	"fmt"
	"slices"
)

// Fault is a set of packets that a [Network] drops.
type Fault struct {
	Name string
	// rules returns selectors of `ip rule`, for a fault around the first of three nodes.
	rules func(node, second, third int32) []string
}

// The faults of a network. All but the last leave a majority connected.
var (
	Vanished = Fault{Name: "a machine vanishes", rules: func(node, second, third int32) []string {
		return between(node, second, third, ClientMachine)
	}}
	WithoutPeers = Fault{Name: "a node loses its peers", rules: func(node, second, third int32) []string {
		return between(node, second, third)
	}}
	CannotSend = Fault{Name: "a node cannot send to its peers", rules: func(node, second, third int32) []string {
		return []string{oneWay(node, second), oneWay(node, third)}
	}}
	CannotReceive = Fault{Name: "a node cannot receive from its peers", rules: func(node, second, third int32) []string {
		return []string{oneWay(second, node), oneWay(third, node)}
	}}
	OneLink = Fault{Name: "one link breaks", rules: func(node, second, _ int32) []string {
		return between(node, second)
	}}
	OneFlightLink = Fault{Name: "one link breaks for Flight only", rules: func(node, second, _ int32) []string {
		return onPorts(between(node, second), flightPort)
	}}
	WithoutEtcd = Fault{Name: "a node loses etcd", rules: func(node, second, third int32) []string {
		return onPorts(between(node, second, third), etcdPort, etcdPort+1)
	}}
	WithoutStore = Fault{Name: "a node loses the store", rules: func(node, _, _ int32) []string {
		return onPorts(between(node, ClientMachine), storePort)
	}}
	WithoutClients = Fault{Name: "the clients lose all nodes", rules: func(node, second, third int32) []string {
		return onPorts(between(ClientMachine, node, second, third), kafkaPort, flightPort)
	}}
	AllLinks = Fault{Name: "all links break", rules: func(node, second, third int32) []string {
		return slices.Concat(between(node, second, third), between(second, third))
	}}
)

func oneWay(from, to int32) string { return fmt.Sprintf("from %s to %s", host(from), host(to)) }

func between(machine int32, others ...int32) (rules []string) {
	for _, other := range others {
		rules = append(rules, oneWay(machine, other), oneWay(other, machine))
	}
	return rules
}

func onPorts(rules []string, ports ...int) (narrowed []string) {
	for _, rule := range rules {
		for _, port := range ports {
			narrowed = append(narrowed, fmt.Sprint(rule, " ipproto tcp sport ", port), fmt.Sprint(rule, " ipproto tcp dport ", port))
		}
	}
	return narrowed
}
