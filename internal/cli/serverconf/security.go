package serverconf

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/base/cmdline"
	"github.com/tidemark-io/tidemark/internal/node/config"
	"github.com/tidemark-io/tidemark/internal/service/security"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/oauth"
)

// Security converts the keys of TLS, authentication and ACLs.
func Security(server config.Server) security.Config {
	s := server.Security
	return security.Config{
		TLSCert: s.TLSCert, TLSKey: s.TLSKey, TLSClientCA: s.TLSClientCA, PrincipalMapping: s.PrincipalMapping,
		Mechanisms: itemsOf(strings.ToUpper(s.Mechanisms), cmdline.Words), MaxReauth: s.MaxReauth,
		OAuth:         oauth.Config{JWKSURL: s.JWKSURL, Issuer: s.Issuer, Audiences: itemsOf(s.Audiences, cmdline.Names), UserClaim: s.UserClaim},
		BootstrapUser: strings.TrimRight(s.BootstrapUser, "\r\n"), // a secret made from a file often ends in a line break
		SuperUsers:    splitList(s.SuperUsers, ";"), EnforceACLs: s.EnforceACLs, AllowUnprotected: s.AllowUnprotected,
	}
}

func splitList(text, separator string) (items []string) {
	for item := range strings.SplitSeq(text, separator) {
		item = strings.TrimSpace(item)
		if item != "" {
			items = append(items, item)
		}
	}
	return items
}

// applyListenHost moves the listeners that no source has set to listen-host. They remain defaults, so that a container image can
// listen on all addresses without deciding how the listeners are secured.
func applyListenHost(l *config.Loaded) {
	s := &l.Server
	if s.ListenHost == "" {
		return
	}
	listeners := map[string]*string{"kafka-listen": &s.KafkaListen[0], "flight-listen": &s.FlightListen, "http-listen": &s.HTTPListen}
	for i, v := range l.Values {
		if listener := listeners[v.Key]; listener != nil && v.Source == config.DefaultSource {
			_, port, _ := net.SplitHostPort(*listener) // a default parses
			*listener = net.JoinHostPort(s.ListenHost, port)
			l.Values[i].Value = *listener
		}
	}
}

// inheritProtocol gives Flight and HTTP listeners that were not configured the protocol of the first Kafka listener, if every Kafka
// listener authenticates. Otherwise securing Kafka would leave the same records open on two ports that nobody asked for. An open
// Kafka listener on loopback is no reason to open those ports to other machines, so it does not count if listen-host does that.
func inheritProtocol(l *config.Loaded) {
	secured, kafka := Security(l.Server), l.Server.KafkaListen
	open := func(listener string) bool { return !secured.Authenticates(auth.ProtocolOf(listener)) }
	if host := l.Server.ListenHost; host != "" && !isLoopback(host) {
		kafka = slices.DeleteFunc(slices.Clone(kafka), func(listener string) bool {
			host, _, _ := net.SplitHostPort(auth.Address(listener))
			return open(listener) && isLoopback(host)
		})
	}
	if len(kafka) == 0 || slices.ContainsFunc(kafka, open) {
		return
	}
	listeners := map[string]*string{"flight-listen": &l.Server.FlightListen, "http-listen": &l.Server.HTTPListen}
	for i, v := range l.Values {
		if listener := listeners[v.Key]; listener != nil && v.Source == config.DefaultSource {
			*listener = fmt.Sprintf("%s://%s", auth.ProtocolOf(kafka[0]), *listener)
			l.Values[i].Value = *listener
		}
	}
}

// followFlight gives a PostgreSQL listener that was not configured the protocol of the Flight listener, or turns it off with that
// one. So it never admits a client to tables that Flight would refuse.
func followFlight(l *config.Loaded) {
	s := &l.Server
	for i, v := range l.Values {
		if v.Key != "postgres-listen" || v.Source != config.DefaultSource {
			continue
		}
		if s.FlightListen == "" {
			s.PostgresListen = ""
		} else if p := auth.ProtocolOf(s.FlightListen); p != auth.Plaintext {
			s.PostgresListen = fmt.Sprintf("%s://%s", p, s.PostgresListen)
		}
		l.Values[i].Value = s.PostgresListen
	}
}

func isLoopback(host string) bool {
	ip, _ := netip.ParseAddr(host)
	return ip.IsLoopback() || host == "localhost"
}

// checkAdvertisedProtocols refuses an advertised address that names another protocol than its listener has.
func checkAdvertisedProtocols(s config.Server) (wrong []error) {
	check := func(listen, advertise string) {
		if strings.Contains(advertise, "://") && auth.ProtocolOf(advertise) != auth.ProtocolOf(listen) {
			wrong = append(wrong, fmt.Errorf("%s is advertised for the listener %s, whose protocol is %s", advertise, listen, auth.ProtocolOf(listen)))
		}
	}
	for i := range min(len(s.KafkaListen), len(s.KafkaAdvertise)) {
		check(s.KafkaListen[i], s.KafkaAdvertise[i])
	}
	check(s.FlightListen, s.FlightAdvertise)
	return wrong
}
