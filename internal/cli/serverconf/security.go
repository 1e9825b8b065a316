package serverconf

import (
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/node/config"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// applyListenHost moves the listeners that no source has set to listen-host. They remain defaults, so that a container image can
// listen on all addresses without deciding how the listeners are secured.
func applyListenHost(l *config.Loaded) {
	s := &l.Server
	if s.ListenHost == "" {
		return
	}
	listeners := map[string]*string{"kafka-listen": &s.Kafka[0].Listen, "flight-listen": &s.Tables.Flight.Listen, "http-listen": &s.HTTP}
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
	s := &l.Server
	hasLogin := func(listener string) bool { return s.Security.Authenticates(auth.ProtocolOf(listener)) }
	kafka := auth.Plaintext
	if i := slices.IndexFunc(s.KafkaListen(), hasLogin); i >= 0 {
		kafka = auth.ProtocolOf(s.Kafka[i].Listen)
	}
	for i, listener := range s.KafkaListen() {
		s.Kafka[i].Listen = withProtocol(listener, kafka)
	}
	s.Tables.Flight.Listen = withProtocol(s.Tables.Flight.Listen, kafka)
	s.HTTP = withProtocol(s.HTTP, kafka)
	postgres := kafka
	if hasLogin(s.Tables.Flight.Listen) || kafka == auth.Plaintext {
		postgres = auth.ProtocolOf(s.Tables.Flight.Listen)
	}
	s.Tables.PostgresListen = withProtocol(s.Tables.PostgresListen, postgres)

	for i, v := range l.Values {
		switch v.Key {
		case "kafka-listen":
			l.Values[i].Value = strings.Join(s.KafkaListen(), ",")
		case "flight-listen":
			l.Values[i].Value = s.Tables.Flight.Listen
		case "http-listen":
			l.Values[i].Value = s.HTTP
		case "postgres-listen":
			if v.Source == config.DefaultSource && s.Tables.Flight.Listen == "" {
				s.Tables.PostgresListen = ""
			}
			l.Values[i].Value = s.Tables.PostgresListen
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
	for _, l := range s.Kafka[:len(s.KafkaListen())] {
		check(l.Listen, l.Advertise)
	}
	check(s.Tables.Flight.Listen, s.Tables.Flight.Advertise)
	return wrong
}
