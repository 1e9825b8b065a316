package broker

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/service/backend"
)

func zoneConfigOf(name string) (nodeConfig, bool) {
	switch name {
	case backend.ZoneWrites:
		return nodeConfig{topicconfig.List, "The object topics whose producers write to a node of their own zone, or * for all.", func(value string) error {
			if slices.ContainsFunc(backend.SettingItems(value), func(topic string) bool { return topic != "*" && !validTopicName(topic) }) {
				return &topicconfig.ValueError{Name: name, Value: value, Reason: "not * or a list of topics"}
			}
			return nil
		}}, true
	case backend.ZoneNetworks:
		return nodeConfig{topicconfig.List, "The zones of clients by their addresses, such as 10.0.0.0/20=eu-west-1a.", func(value string) error {
			_, err := parseZoneNetworks(value)
			return err
		}}, true
	case backend.ZoneTools:
		return nodeConfig{topicconfig.List, "The client ids that are told the real leaders in every zone. An id may end with *.", func(value string) error {
			if slices.ContainsFunc(backend.SettingItems(value), func(id string) bool { return strings.Contains(id[:len(id)-1], "*") }) {
				return &topicconfig.ValueError{Name: name, Value: value, Reason: "a * can only end a client id"}
			}
			return nil
		}}, true
	}
	return nodeConfig{}, false
}

// checkZoneConfigs refuses these settings where they would have no effect.
func (s *Server) checkZoneConfigs(settings map[string]string, forAll bool) error {
	for _, name := range []string{backend.ZoneWrites, backend.ZoneNetworks, backend.ZoneTools} {
		if _, isSet := settings[name]; isSet && (!forAll || s.options.Forwarder == nil) {
			return &codedError{codeInvalidRequest, name + " can be set only in a cluster, as a default of all nodes"}
		}
	}
	return nil
}

type zoneNetwork struct {
	prefix netip.Prefix
	zone   string
}

func parseZoneNetworks(value string) (networks []zoneNetwork, err error) {
	for _, item := range backend.SettingItems(value) {
		network, zone, _ := strings.Cut(item, "=")
		prefix, err := netip.ParsePrefix(network)
		if err != nil || zone == "" {
			return nil, &topicconfig.ValueError{Name: backend.ZoneNetworks, Value: value, Reason: fmt.Sprintf("%q is not like 10.0.0.0/20=ZONE", item)}
		}
		networks = append(networks, zoneNetwork{prefix, zone})
	}
	return networks, nil
}

// zoneSettings are the parsed settings of one version. They do not change.
type zoneSettings struct {
	version  uint64
	topics   map[string]bool
	networks []zoneNetwork
	tools    []string
}

var noZoneSettings = &zoneSettings{}

func (s *Server) zoneSettings() *zoneSettings {
	if s.options.Forwarder == nil {
		return noZoneSettings
	}
	all := s.backend.NodeConfigs().All
	if known := s.zones.Load(); known != nil && known.version == all.Version {
		return known
	}
	parsed := &zoneSettings{version: all.Version, topics: map[string]bool{}, tools: backend.SettingItems(all.Settings[backend.ZoneTools])}
	for _, topic := range backend.SettingItems(all.Settings[backend.ZoneWrites]) {
		parsed.topics[topic] = true
	}
	parsed.networks, _ = parseZoneNetworks(all.Settings[backend.ZoneNetworks]) // checked when it was set
	s.zones.Store(parsed)
	return parsed
}

// zoneOf returns the zone of an address, or "".
func (z *zoneSettings) zoneOf(addr net.Addr) string {
	tcp, isTCP := addr.(*net.TCPAddr)
	if !isTCP {
		return ""
	}
	for _, n := range z.networks {
		if n.prefix.Contains(tcp.AddrPort().Addr().Unmap().WithZone("")) {
			return n.zone
		}
	}
	return ""
}
