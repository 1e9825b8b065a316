package security

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/certs"
	"github.com/tidemark-io/tidemark/internal/service/security/oauth"
	"github.com/tidemark-io/tidemark/internal/service/security/sasl"
)

// Config holds the security settings that all listeners of a node share. The zero value suits plaintext listeners.
type Config struct {
	// TLSCert and TLSKey are PEM files for SSL and SASL_SSL listeners. With TLSClientCA, SSL listeners require a client
	// certificate that it signed. All three are reloaded when they change.
	TLSCert, TLSKey, TLSClientCA string

	// PrincipalMapping turns certificate subjects into user names (ssl.principal.mapping.rules).
	PrincipalMapping string

	// Mechanisms are the SASL mechanisms to offer (sasl.enabled.mechanisms). The default is SCRAM everywhere, and over TLS also
	// PLAIN and, if OAuth is set, OAUTHBEARER.
	Mechanisms []string

	// OAuth says which access tokens are accepted.
	OAuth oauth.Config

	// MaxReauth is how long a Kafka SASL session lasts (connections.max.reauth.ms). 0 is no limit but a token's expiry.
	MaxReauth time.Duration

	// BootstrapUser is NAME:PASSWORD of a super user to create if there is no user of that name.
	BootstrapUser string

	// SuperUsers are further principals that ACLs do not apply to (super.users).
	SuperUsers []string

	// EnforceACLs is where ACLs apply: [EnforceAuthenticated], the default, [EnforceAll] or [EnforceOff].
	EnforceACLs string

	// AllowUnprotected opens resources without any ACL to everyone (allow.everyone.if.no.acl.found).
	AllowUnprotected bool
}

// Values of [Config.EnforceACLs].
const (
	EnforceAuthenticated = "authenticated" // on listeners that authenticate; others admit everyone to everything
	EnforceAll           = "all"           // on the others too, whose clients are User:ANONYMOUS
	EnforceOff           = "off"
)

// Authenticates reports whether every client of a listener must prove who it is.
func (c Config) Authenticates(p auth.Protocol) bool {
	return p.SASL() || (p == auth.SSL && c.TLSClientCA != "")
}

func (c Config) enforces(p auth.Protocol) bool {
	return c.EnforceACLs == EnforceAll || (c.EnforceACLs != EnforceOff && c.Authenticates(p))
}

// Files returns the TLS files.
func (c Config) Files() certs.Files {
	return certs.Files{Cert: c.TLSCert, Key: c.TLSKey, ClientCA: c.TLSClientCA}
}

// mechanisms returns what a listener offers. By default, mechanisms that send a reusable secret need TLS.
func (c Config) mechanisms(p auth.Protocol) []string {
	switch {
	case !p.SASL():
		return nil
	case len(c.Mechanisms) > 0:
		return c.Mechanisms
	case !p.TLS():
		return []string{sasl.SCRAMSHA512, sasl.SCRAMSHA256}
	case c.OAuth.JWKSURL == "":
		return []string{sasl.SCRAMSHA512, sasl.SCRAMSHA256, sasl.Plain}
	}
	return sasl.Mechanisms()
}

func (c Config) acceptsPasswords() bool {
	return slices.ContainsFunc(c.mechanisms(auth.SASLSSL), func(m string) bool { return m != sasl.OAuthBearer })
}

func (c Config) acceptsTokens() bool {
	return slices.Contains(c.mechanisms(auth.SASLSSL), sasl.OAuthBearer)
}

// Validate reports every setting that is wrong for a node with listeners of these protocols. A setting that would have no effect
// is an error too, because its author believes the node to be protected.
func (c Config) Validate(listeners []auth.Protocol) error {
	errs := []error{c.OAuth.Validate()}
	refuse := func(wrong bool, format string, args ...any) {
		if wrong {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	usesTLS, usesSASL := slices.ContainsFunc(listeners, auth.Protocol.TLS), slices.ContainsFunc(listeners, auth.Protocol.SASL)
	refuse(usesTLS && (c.TLSCert == "" || c.TLSKey == ""), "an SSL or SASL_SSL listener needs tls-cert and tls-key")
	refuse(!usesTLS && c.Files() != certs.Files{}, "TLS files are set, but no listener uses TLS: write one as SASL_SSL://HOST:PORT or SSL://HOST:PORT")
	refuse(!usesSASL && (c.BootstrapUser != "" || len(c.Mechanisms) > 0 || c.OAuth.JWKSURL != "" || c.MaxReauth != 0),
		"bootstrap-user or a SASL setting is set, but no listener uses SASL: write one as SASL_SSL://HOST:PORT")
	refuse(!slices.ContainsFunc(listeners, c.enforces) && c.EnforceACLs != EnforceOff && (len(c.SuperUsers) > 0 || c.AllowUnprotected),
		"super.users or allow.everyone.if.no.acl.found is set, but no listener authenticates")
	refuse(!slices.Contains([]string{"", EnforceAuthenticated, EnforceAll, EnforceOff}, c.EnforceACLs),
		"enforce-acls: %q is not authenticated, all or off", c.EnforceACLs)
	name, password, _ := strings.Cut(c.BootstrapUser, ":")
	refuse(c.BootstrapUser != "" && (name == "" || password == ""), "bootstrap-user: expected NAME:PASSWORD")
	for _, m := range c.Mechanisms {
		refuse(!slices.Contains(sasl.Mechanisms(), m), "sasl.enabled.mechanisms: %q is not one of %s", m, strings.Join(sasl.Mechanisms(), ", "))
	}
	refuse(c.acceptsTokens() != (c.OAuth.JWKSURL != ""), "OAUTHBEARER in sasl.enabled.mechanisms and sasl.oauthbearer.jwks.endpoint.url need each other")
	for _, p := range c.SuperUsers {
		refuse(!strings.HasPrefix(p, "User:") || strings.Contains(p, ",User:"), "super.users: expected User:NAME, separated by semicolons, not %q", p)
	}
	_, err := certs.ParseMapping(c.PrincipalMapping)
	refuse(err != nil, "ssl.principal.mapping.rules: %w", err)
	refuse(c.PrincipalMapping != "" && c.TLSClientCA == "", "ssl.principal.mapping.rules needs tls-client-ca")
	return errors.Join(errs...)
}

// Kind is what a listener serves.
type Kind string

// The kinds of listener.
const (
	Kafka    Kind = "kafka"
	Flight   Kind = "flight"
	HTTP     Kind = "http"
	Postgres Kind = "postgres"
)

// acceptsCertificates reports whether a client certificate identifies a client. On a Kafka SASL listener only SASL does.
func (c Config) acceptsCertificates(kind Kind, p auth.Protocol) bool {
	return c.TLSClientCA != "" && (p == auth.SSL || (p == auth.SASLSSL && kind != Kafka))
}

// Describe says in one line who may enter a listener and what they may do.
func (c Config) Describe(kind Kind, p auth.Protocol) string {
	var ways []string
	add := func(accepted bool, way ...string) {
		if accepted {
			ways = append(ways, way...)
		}
	}
	add(kind == Kafka, c.mechanisms(p)...)
	add(kind != Kafka && p.SASL() && c.acceptsPasswords(), "password")
	add(kind != Kafka && p.SASL() && c.acceptsTokens(), "OAuth token")
	add(c.acceptsCertificates(kind, p), "client certificate")
	encryption, who, rights := "not encrypted", "anyone who can connect", "full access"
	if p.TLS() {
		encryption = "TLS"
	}
	if len(ways) > 0 {
		who = "login by " + strings.Join(ways, ", ")
	}
	if c.enforces(p) {
		rights = "ACLs enforced"
	}
	return encryption + "; " + who + "; " + rights
}
