package broker

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/topicconfig"
)

// Settings for all nodes of a cluster that can be changed while it runs.
const (
	// ZoneWrites lists the object topics whose producers are sent to a node of their own zone. "*" stands for all.
	ZoneWrites = "tidemark.zone.writes"
	// ZoneNetworks gives the zones of the clients that name none, as a list of NETWORK=ZONE. The first match counts.
	ZoneNetworks = "tidemark.zone.networks"
	// ZoneTools lists the client ids that are told the real leaders in spite of [ZoneWrites], without the part from their first comma on.
	// A "*" at the end stands for any rest.
	ZoneTools = "tidemark.zone.tools"
)

// knownTools are the default client ids of programs that show or manage a cluster.
var knownTools = []string{
	"tidemark-cli", "adminclient-*", "burrow-lagchecker", "kafbat-ui-admin-*", "kafka-ui-admin-*", "kafka_exporter", "kminion", "redpanda-console",
}

// isTool reports whether a client is listed in [ZoneTools], or has the default id of a known tool and names no zone.
func isTool(listed []string, clientID string) bool {
	name, _, _ := strings.Cut(clientID, ",")
	matches := func(pattern string) bool {
		prefix, isOpen := strings.CutSuffix(pattern, "*")
		return name == pattern || (isOpen && strings.HasPrefix(name, prefix))
	}
	return slices.ContainsFunc(listed, matches) || (rackInClientID(clientID) == "" && slices.ContainsFunc(knownTools, matches))
}

// IsZoneTool reports whether a client is told the real leaders wherever it is. See [ZoneTools].
func (n NodeOverrides) IsZoneTool(clientID string) bool {
	return isTool(settingItems(n.Settings[ZoneTools]), clientID)
}

// HasZoneWrites reports whether [ZoneWrites] covers a topic.
func (n NodeOverrides) HasZoneWrites(topic string) bool {
	return slices.ContainsFunc(settingItems(n.Settings[ZoneWrites]), func(listed string) bool { return listed == "*" || listed == topic })
}

func zoneConfigOf(name string) (nodeConfig, bool) {
	switch name {
	case ZoneWrites:
		return nodeConfig{topicconfig.List, "The object topics whose producers write to a node of their own zone, or * for all.", func(value string) error {
			if slices.ContainsFunc(settingItems(value), func(topic string) bool { return topic != "*" && !validTopicName(topic) }) {
				return &topicconfig.ValueError{Name: name, Value: value, Reason: "not * or a list of topics"}
			}
			return nil
		}}, true
	case ZoneNetworks:
		return nodeConfig{topicconfig.List, "The zones of clients by their addresses, such as 10.0.0.0/20=eu-west-1a.", func(value string) error {
			_, err := parseZoneNetworks(value)
			return err
		}}, true
	case ZoneTools:
		return nodeConfig{topicconfig.List, "The client ids that are told the real leaders in every zone. An id may end with *.", func(value string) error {
			if slices.ContainsFunc(settingItems(value), func(id string) bool { return strings.Contains(id[:len(id)-1], "*") }) {
				return &topicconfig.ValueError{Name: name, Value: value, Reason: "a * can only end a client id"}
			}
			return nil
		}}, true
	}
	return nodeConfig{}, false
}

// checkZoneConfigs refuses these settings where they would have no effect.
func (s *Server) checkZoneConfigs(settings map[string]string, forAll bool) error {
	for _, name := range []string{ZoneWrites, ZoneNetworks, ZoneTools} {
		switch _, isSet := settings[name]; {
		case !isSet:
		case !forAll || s.options.Forwarder == nil:
			return &codedError{codeInvalidRequest, name + " can be set only in a cluster, as a default of all nodes"}
		case !s.options.Forwarder.IsReady():
			return &codedError{codeInvalidRequest, name + " can be set only when every node runs release 0.9.0"}
		}
	}
	return nil
}

func settingItems(value string) []string { return strings.Fields(strings.ReplaceAll(value, ",", " ")) }

type zoneNetwork struct {
	prefix netip.Prefix
	zone   string
}

func parseZoneNetworks(value string) (networks []zoneNetwork, err error) {
	for _, item := range settingItems(value) {
		network, zone, _ := strings.Cut(item, "=")
		prefix, err := netip.ParsePrefix(network)
		if err != nil || zone == "" {
			return nil, &topicconfig.ValueError{Name: ZoneNetworks, Value: value, Reason: fmt.Sprintf("%q is not like 10.0.0.0/20=ZONE", item)}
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
	parsed := &zoneSettings{version: all.Version, topics: map[string]bool{}, tools: settingItems(all.Settings[ZoneTools])}
	for _, topic := range settingItems(all.Settings[ZoneWrites]) {
		parsed.topics[topic] = true
	}
	parsed.networks, _ = parseZoneNetworks(all.Settings[ZoneNetworks]) // checked when it was set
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
