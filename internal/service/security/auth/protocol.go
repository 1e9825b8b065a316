package auth

import (
	"fmt"
	"strings"
)

// Protocol is the security protocol of a listener, by Kafka's names.
type Protocol string

// The protocols. On Flight and HTTP, SASL stands for an Authorization header.
const (
	Plaintext     Protocol = "PLAINTEXT"
	SSL           Protocol = "SSL"
	SASLPlaintext Protocol = "SASL_PLAINTEXT"
	SASLSSL       Protocol = "SASL_SSL"
)

// TLS reports whether connections are encrypted.
func (p Protocol) TLS() bool { return p == SSL || p == SASLSSL }

// SASL reports whether clients log in with a password or a token.
func (p Protocol) SASL() bool { return p == SASLPlaintext || p == SASLSSL }

// HTTPScheme returns the URL scheme of an HTTP listener.
func (p Protocol) HTTPScheme() string {
	if p.TLS() {
		return "https"
	}
	return "http"
}

// ParseProtocol parses the name of a protocol, ignoring case.
func ParseProtocol(name string) (Protocol, error) {
	p := Protocol(strings.ToUpper(name))
	if p != Plaintext && !p.TLS() && !p.SASL() {
		return "", fmt.Errorf("unknown protocol %q: expected PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL", name)
	}
	return p, nil
}

// SplitListener splits [PROTOCOL://]HOST:PORT. Without a protocol it is [Plaintext].
func SplitListener(listener string) (p Protocol, address string, err error) {
	name, address, found := strings.Cut(listener, "://")
	if !found {
		return Plaintext, listener, nil
	}
	p, err = ParseProtocol(name)
	return p, address, err
}

// Address returns a listener without its protocol.
func Address(listener string) string {
	_, address, _ := SplitListener(listener)
	return address
}

// ProtocolOf returns the protocol of a listener, or "" if it names an unknown one.
func ProtocolOf(listener string) Protocol {
	p, _, _ := SplitListener(listener)
	return p
}
