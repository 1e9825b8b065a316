package clustercmd

import (
	"cmp"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/node/config"
)

func splitList(text string) []string {
	return strings.Fields(strings.ReplaceAll(text, ",", " "))
}

// convertListeners replaces the names of listeners by their protocols, and leaves out those of controllers. It reports whether one
// may have clients without a login.
func (c *conversion) convertListeners() (anonymous bool) {
	listeners, hasListeners := c.take("listeners")
	advertisedList, hasAdvertised := c.take("advertised.listeners")
	if !hasListeners && !hasAdvertised {
		return true
	}
	protocolMap, _ := c.take("listener.security.protocol.map")
	protocols := byName(protocolMap, ":")
	advertised := byName(advertisedList, "://")
	controllers := splitList(strings.ToUpper(c.left["controller.listener.names"]))

	var listen, advertise []string
	var needsTLS, open bool
	for _, listener := range splitList(cmp.Or(listeners, "PLAINTEXT://:9092")) {
		name, address, _ := strings.Cut(listener, "://")
		name = strings.ToUpper(name)
		if slices.Contains(controllers, name) {
			continue
		}
		if strings.HasPrefix(address, ":") {
			address = "0.0.0.0" + address
		}
		protocol := strings.ToUpper(cmp.Or(protocols[name], name))
		needsTLS = needsTLS || strings.HasSuffix(protocol, "SSL")
		anonymous = anonymous || !strings.HasPrefix(protocol, "SASL")
		open = open || (!strings.HasPrefix(protocol, "SASL") && !isLoopback(address))
		listen = append(listen, protocol+"://"+address)
		if advertised[name] == "" || strings.HasPrefix(advertised[name], ":") {
			advertise = append(advertise, "off")
		} else {
			advertise = append(advertise, advertised[name])
		}
	}
	if len(listen) == 0 {
		c.skip("listeners", "they are all for controllers")
		return true
	}
	err := c.setKey(config.Definition{Key: "kafka-listen"}, strings.Join(listen, ","))
	if err != nil {
		c.refuse("listeners", err)
		return true
	}
	if hasAdvertised {
		err = c.setKey(config.Definition{Key: "kafka-advertise"}, strings.Join(advertise, ","))
		if err != nil {
			c.refuse("advertised.listeners", err)
		}
		c.toDo = append(c.toDo, "kafka-advertise has the address of the Kafka broker: change it if this node runs elsewhere.")
	}
	if needsTLS {
		c.toDo = append(c.toDo, "A listener uses TLS: set tls-cert and tls-key to PEM files, and tls-client-ca for client certificates.")
	}
	if open {
		c.toDo = append(c.toDo, "A listener that other machines reach has no login: secure it, or allow that with insecure-listen: true.")
	}
	return anonymous
}

// convertAuthorizer keeps clients without a login under the ACLs, as Kafka's authorizer does. By default they have full access here.
func (c *conversion) convertAuthorizer(anonymous bool) {
	if !anonymous || c.left["authorizer.class.name"] == "" {
		return
	}
	c.keys = append(c.keys, entry("enforce-acls", "all"))
	c.toDo = append(c.toDo, "enforce-acls is all, as the broker has an authorizer: clients without a login are User:ANONYMOUS and need ACLs.")
}

// byName parses a list of NAME, separator and value. Kafka ignores the case of a listener's name.
func byName(list, separator string) map[string]string {
	values := map[string]string{}
	for item := range strings.SplitSeq(list, ",") {
		name, value, _ := strings.Cut(item, separator)
		values[strings.ToUpper(strings.TrimSpace(name))] = strings.TrimSpace(value)
	}
	return values
}

func isLoopback(address string) bool {
	host, _, _ := net.SplitHostPort(address) // a malformed address is refused later
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || (err == nil && ip.IsLoopback())
}

// noteSecurity tells what a listener with a login needs here that the settings cannot give.
func (c *conversion) noteSecurity() {
	if !strings.Contains(strings.ToUpper(c.left["listeners"]), "SASL") && c.left["sasl.enabled.mechanisms"] == "" {
		return
	}
	c.toDo = append(c.toDo, "Users are not converted: set bootstrap-user, then use 'tidemark user create'.")
	if c.left["authorizer.class.name"] == "" {
		c.toDo = append(c.toDo, "The broker has no authorizer, and here ACLs apply to every login: add ACLs, or set enforce-acls: off.")
	}
}

// convertMechanisms leaves out the SASL mechanisms that the server lacks.
func (c *conversion) convertMechanisms() {
	const key = "sasl.enabled.mechanisms"
	var kept []string
	for _, mechanism := range splitList(strings.ToUpper(c.left[key])) {
		if slices.Contains([]string{"SCRAM-SHA-512", "SCRAM-SHA-256", "PLAIN", "OAUTHBEARER"}, mechanism) {
			kept = append(kept, mechanism)
		} else {
			c.skip(key, mechanism+" is not supported")
		}
	}
	if len(kept) > 0 {
		c.left[key] = strings.Join(kept, ",")
	}
}
