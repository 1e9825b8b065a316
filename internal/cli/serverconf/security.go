package serverconf

import (
	"fmt"
	"net"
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

// inheritProtocol gives every address without a protocol that of the first Kafka listener with a login, so that a login is turned off
// only by name. PostgreSQL's listener serves the same tables as Flight, so it takes Flight's protocol unless that would drop the login.
// If it was not configured, it is also off when Flight is.
func inheritProtocol(l *config.Loaded) {
	s, secured := &l.Server, Security(l.Server)
	hasLogin := func(listener string) bool { return secured.Authenticates(auth.ProtocolOf(listener)) }
	kafka := auth.Plaintext
	if i := slices.IndexFunc(s.KafkaListen, hasLogin); i >= 0 {
		kafka = auth.ProtocolOf(s.KafkaListen[i])
	}
	for i, listener := range s.KafkaListen {
		s.KafkaListen[i] = withProtocol(listener, kafka)
	}
	s.FlightListen = withProtocol(s.FlightListen, kafka)
	s.HTTPListen = withProtocol(s.HTTPListen, kafka)
	postgres := kafka
	if hasLogin(s.FlightListen) || kafka == auth.Plaintext {
		postgres = auth.ProtocolOf(s.FlightListen)
	}
	s.PostgresListen = withProtocol(s.PostgresListen, postgres)

	for i, v := range l.Values {
		switch v.Key {
		case "kafka-listen":
			l.Values[i].Value = strings.Join(s.KafkaListen, ",")
		case "flight-listen":
			l.Values[i].Value = s.FlightListen
		case "http-listen":
			l.Values[i].Value = s.HTTPListen
		case "postgres-listen":
			if v.Source == config.DefaultSource && s.FlightListen == "" {
				s.PostgresListen = ""
			}
			l.Values[i].Value = s.PostgresListen
		}
	}
}

// withProtocol puts a protocol in front of a listener's address, unless the listener is off or names one.
func withProtocol(listener string, p auth.Protocol) string {
	if listener == "" || p == auth.Plaintext || strings.Contains(listener, "://") {
		return listener
	}
	return fmt.Sprintf("%s://%s", p, listener)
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
