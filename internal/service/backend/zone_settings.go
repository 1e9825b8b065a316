package backend

import (
	"slices"
	"strings"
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

// IsTool reports whether a client is listed in [ZoneTools], or has the default id of a known tool and names no zone.
func IsTool(listed []string, clientID string) bool {
	name, _, _ := strings.Cut(clientID, ",")
	matches := func(pattern string) bool {
		prefix, isOpen := strings.CutSuffix(pattern, "*")
		return name == pattern || (isOpen && strings.HasPrefix(name, prefix))
	}
	return slices.ContainsFunc(listed, matches) || (RackInClientID(clientID) == "" && slices.ContainsFunc(knownTools, matches))
}

// IsZoneTool reports whether a client is told the real leaders wherever it is. See [ZoneTools].
func (n NodeOverrides) IsZoneTool(clientID string) bool {
	return IsTool(SettingItems(n.Settings[ZoneTools]), clientID)
}

// HasZoneWrites reports whether [ZoneWrites] covers a topic.
func (n NodeOverrides) HasZoneWrites(topic string) bool {
	return slices.ContainsFunc(SettingItems(n.Settings[ZoneWrites]), func(listed string) bool { return listed == "*" || listed == topic })
}

// SettingItems splits the value of a setting that is a list.
func SettingItems(value string) []string { return strings.Fields(strings.ReplaceAll(value, ",", " ")) }

// RackInClientID returns the rack that a client id such as "billing,rack=eu-west-1a" names, or "". Produce requests have no
// field for it.
func RackInClientID(id string) string {
	for part := range strings.SplitSeq(id, ",") {
		if rack, found := strings.CutPrefix(strings.TrimSpace(part), "rack="); found {
			return rack
		}
	}
	return ""
}
