package config

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/cmdline"
)

func securityKeys() []key {
	return []key{
		textKey("tls-cert", File, func(s *Server) *string { return &s.Security.TLSCert }, "",
			"The PEM certificate chain of SSL:// and SASL_SSL:// listeners; reloaded when it changes."),
		textKey("tls-key", File, func(s *Server) *string { return &s.Security.TLSKey }, "", "The PEM private key of tls-cert."),
		textKey("tls-client-ca", File, func(s *Server) *string { return &s.Security.TLSClientCA }, "",
			"The certificate authorities of clients; SSL:// listeners then require a client certificate."),
		bootstrapUserKey(),
		choiceKey("enforce-acls", func(s *Server) *string { return &s.Security.EnforceACLs }, "authenticated",
			[]string{"authenticated", "all", "off"}, "The listeners on which ACLs apply."),
		listKey("super.users", func(s *Server) *[]string { return &s.Security.SuperUsers }, splitPrincipals, ";",
			"Principals that ACLs do not apply to, such as User:ann;User:bob."),
		boolKey("allow.everyone.if.no.acl.found", func(s *Server) *bool { return &s.Security.AllowUnprotected },
			"Whether a resource without any ACL is open to every principal."),
		boolKey("export-users", func(s *Server) *bool { return &s.ExportUsers },
			"Whether a caller with Alter on the cluster may read the hashes of all passwords, as a standby with 'mirror create --users' does."),
		textKey("ssl.principal.mapping.rules", Text, func(s *Server) *string { return &s.Security.PrincipalMapping }, "",
			"How the subject of a client certificate becomes a user name; by default it is the name."),
		listKey("sasl.enabled.mechanisms", func(s *Server) *[]string { return &s.Security.Mechanisms }, splitMechanisms, ",",
			"The SASL mechanisms to offer; by default SCRAM-SHA-512 and SCRAM-SHA-256, and over TLS also PLAIN and, if configured, OAUTHBEARER."),
		durationKey("connections.max.reauth.ms", func(s *Server) *time.Duration { return &s.Security.MaxReauth }, 0, 0,
			"How often Kafka clients must authenticate again; 0 is only when their token expires."),
		jwksKey(),
		textKey("sasl.oauthbearer.expected.issuer", Text, func(s *Server) *string { return &s.Security.OAuth.Issuer }, "",
			"The issuer that tokens must name."),
		listKey("sasl.oauthbearer.expected.audience", func(s *Server) *[]string { return &s.Security.OAuth.Audiences }, itemsIn(cmdline.Names), ",",
			"The audiences, separated by commas, of which tokens must name one."),
		textKey("sasl.oauthbearer.sub.claim.name", Text, func(s *Server) *string { return &s.Security.OAuth.UserClaim }, "",
			"The claim that holds the user name; by default sub."),
	}
}

func bootstrapUserKey() key {
	k := textKey("bootstrap-user", User, func(s *Server) *string { return &s.Security.BootstrapUser }, "",
		"A super user to create if it does not exist; set it in the environment or the file, because other users of the machine can see flags.")
	k.show = func(s *Server) string {
		name, _, ok := strings.Cut(s.Security.BootstrapUser, ":")
		switch {
		case ok:
			return name + ":" + hidden
		case name != "":
			return hidden // perhaps a password alone
		}
		return ""
	}
	k.secret = true
	return k
}

func jwksKey() key {
	k := textKey("sasl.oauthbearer.jwks.endpoint.url", URL, func(s *Server) *string { return &s.Security.OAuth.JWKSURL }, "",
		"The public keys of the issuer of OAuth tokens: https:// or file://.")
	k.show = func(s *Server) string { return hideInURL(s.Security.OAuth.JWKSURL) }
	k.secret = true
	return k
}

// checkListener checks [PROTOCOL://]HOST:PORT.
func checkListener(text string) error {
	protocol, address, found := strings.Cut(text, "://")
	if !found {
		return checkAddress(text)
	}
	if !slices.Contains([]string{"PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"}, strings.ToUpper(protocol)) {
		return errors.New("expected HOST:PORT, optionally after PLAINTEXT://, SSL://, SASL_PLAINTEXT:// or SASL_SSL://")
	}
	return checkAddress(address)
}

func splitPrincipals(text string) []string { return splitList(text, ";") }

func splitMechanisms(text string) []string { return itemsIn(cmdline.Words)(strings.ToUpper(text)) }
