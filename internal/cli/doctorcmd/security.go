package doctorcmd

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"os"
	"runtime"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/node/config"
	"github.com/tidemark-io/tidemark/internal/service/security"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/certs"
)

// renewalTime is how long before its expiry a certificate gets a warning.
const renewalTime = 14 * 24 * time.Hour

// examineOpenListeners fails for each listener that gives everyone full access while another one asks for a login.
func examineOpenListeners(s config.Server, settings security.Config) (open []Finding) {
	secured := false
	examine := func(key string, listeners ...string) {
		for _, l := range listeners {
			switch {
			case l == "":
			case settings.Authenticates(auth.ProtocolOf(l)):
				secured = true
			case settings.EnforceACLs != security.EnforceAll:
				open = append(open, fail("open listener", "%s %s gives full access without a login, beside a listener that needs one; "+
					"put a protocol such as SASL_SSL:// in front of it, or set enforce-acls to all", key, l))
			}
		}
	}
	examine("kafka-listen", s.KafkaListen()...)
	examine("flight-listen", s.Tables.Flight.Listen)
	examine("http-listen", s.HTTP)
	examine("postgres-listen", s.Tables.PostgresListen)
	if !secured {
		return nil
	}
	return open
}

// examineCertificates checks the TLS files, and that the running listeners serve them.
func examineCertificates(ctx context.Context, server Server, now time.Time) []Finding {
	const check = "certificate"
	if err := server.Settings.CheckSecurity(); err != nil {
		return []Finding{fail("security settings", "%v", err)}
	}
	files := server.Settings.Security.Files()
	if files.Cert == "" {
		return nil
	}
	bundle, err := files.Load()
	if err != nil {
		return []Finding{fail(check, "%v", err)}
	}
	var all []Finding
	var issued *x509.Certificate
	for _, der := range bundle.Certificate.Certificate {
		c, _ := x509.ParseCertificate(der) // Load has parsed it
		all = append(all, examineValidity(check, c, now))
		if issued != nil && issued.CheckSignatureFrom(c) != nil {
			all = append(all, warn(check, "%s is not followed by its issuer in %s", certs.Subject(issued), files.Cert))
		}
		issued = c
	}
	for _, ca := range bundle.ClientCAs {
		all = append(all, examineValidity("client CA", ca, now))
	}
	if info, err := os.Stat(files.Key); err == nil && info.Mode()&0o004 != 0 && runtime.GOOS != "windows" {
		all = append(all, warn("private key", "every user of this machine can read %s", files.Key))
	}
	s := server.Settings
	others := []config.Listener{{Listen: s.Tables.Flight.Listen, Advertise: s.Tables.Flight.Advertise}, {Listen: s.HTTP}}
	for _, l := range slices.Concat(kafkaListeners(s), others) {
		if auth.ProtocolOf(l.Listen).TLS() {
			all = append(all, examineTLSListener(ctx, l, bundle.Certificate.Leaf)...)
		}
	}
	return all
}

// examineEtcdCertificate checks the one with which the node calls etcd, and with which a voter serves it.
func examineEtcdCertificate(s config.Server, now time.Time) []Finding {
	const check = "etcd certificate"
	if s.MetaStore.Cert == "" {
		return nil
	}
	pair, err := certs.LoadKeyPair(s.MetaStore.Cert, s.MetaStore.Key)
	if err != nil {
		return []Finding{fail(check, "%v", err)}
	}
	return []Finding{examineValidity(check, pair.Leaf, now)}
}

func examineValidity(check string, c *x509.Certificate, now time.Time) Finding {
	subject, until := certs.Subject(c), c.NotAfter.Format(time.RFC3339)
	switch {
	case now.After(c.NotAfter):
		return fail(check, "%s expired at %s", subject, until)
	case now.Before(c.NotBefore):
		return fail(check, "%s is not valid before %s", subject, c.NotBefore.Format(time.RFC3339))
	case now.Add(renewalTime).After(c.NotAfter):
		return warn(check, "%s expires soon, at %s", subject, until)
	}
	return Okay(check, "%s is valid until %s", subject, until)
}

func examineTLSListener(ctx context.Context, l config.Listener, leaf *x509.Certificate) (all []Finding) {
	address, report := l.Advertise, fail
	if address == "" {
		address, report = l.Listen, warn // clients may know it by another name
	}
	if host, _, _ := net.SplitHostPort(auth.Address(address)); !wildcard(host) {
		if err := leaf.VerifyHostname(host); err != nil {
			all = append(all, report("certificate name", "clients of %s will refuse it: %v", address, err))
		}
	}
	if local := localAddress(l.Listen); answers(ctx, local) && !leaf.Equal(servedCertificate(ctx, local)) {
		all = append(all, fail("certificate", "%s does not serve the configured certificate", local))
	}
	return all
}

// servedCertificate returns the certificate at an address, or nil. It sends nothing after the handshake, so it need not trust it.
func servedCertificate(ctx context.Context, address string) (leaf *x509.Certificate) {
	dialer := tls.Dialer{NetDialer: &net.Dialer{Timeout: answerTime}, Config: &tls.Config{
		InsecureSkipVerify: true,
		VerifyConnection: func(state tls.ConnectionState) error {
			leaf = state.PeerCertificates[0]
			return nil
		},
	}}
	if conn, err := dialer.DialContext(ctx, "tcp", address); err == nil {
		_ = conn.Close()
	}
	return leaf
}

// examineSecuredListener checks a running Kafka listener as far as that is possible without credentials.
func examineSecuredListener(ctx context.Context, l config.Listener) []Finding {
	all := []Finding{Okay("kafka listener", "%s accepts connections; not logged in to %s", localAddress(l.Listen), auth.ProtocolOf(l.Listen))}
	if l.Advertise != "" && !answers(ctx, l.Advertise) {
		all = append(all, fail("advertised address", "%s is advertised, but nothing answers there from here", l.Advertise))
	}
	return all
}
