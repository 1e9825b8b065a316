// Package pgsource is all that a capture says to PostgreSQL: it connects, reads the catalog, manages the slot and the
// publication, reads chunks of rows and receives the stream of changes. It needs PostgreSQL 15 or later, and no superuser.
package pgsource

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

var sslModes = []string{"disable", "prefer", "require", "verify-ca", "verify-full"}

// Address is where a database is and how to log in. It names no file, so every node can use it.
type Address struct {
	Host     string
	Port     uint16
	Database string
	User     string
	Password string
	SSLMode  string
	roots    *x509.CertPool // nil for the system's
	// others are the hosts after the first. [Locate] chooses among them all by wants; [Connect] does not.
	others         []endpoint
	wants          role
	channelBinding string // empty for prefer
}

type endpoint struct {
	host string
	port uint16
}

// role is the kind of server that is to have the slot.
type role int

const (
	wantsPrimary role = iota
	wantsStandby
	prefersStandby
)

// roles is by target_session_attrs.
var roles = map[string]role{
	"": wantsPrimary, "any": wantsPrimary, "primary": wantsPrimary, "read-write": wantsPrimary,
	"standby": wantsStandby, "read-only": wantsStandby, "prefer-standby": prefersStandby,
}

const maxHosts = 8

var errIncomplete = errors.New("the source's URL needs a user, a host and a database, as in postgres://USER@HOST/DATABASE")

func parseHosts(text string) (all []endpoint, err error) {
	for part := range strings.SplitSeq(text, ",") {
		u, err := url.Parse("//" + part)
		if err != nil {
			return nil, errNoURL
		}
		port, err := strconv.ParseUint(cmp.Or(u.Port(), "5432"), 10, 16)
		switch {
		case err != nil || port == 0:
			return nil, errors.New("the port in the source's URL must be from 1 to 65535")
		case u.Hostname() == "" || strings.ContainsAny(u.Hostname(), `/\`):
			return nil, errIncomplete
		case len(all) == maxHosts:
			return nil, fmt.Errorf("the source's URL has more than %d hosts", maxHosts)
		}
		all = append(all, endpoint{host: u.Hostname(), port: uint16(port)})
	}
	return all, nil
}

// ParseAddress reads a URL without a password, and certificate authorities as PEM, which may be empty. Its errors do not repeat the URL.
func ParseAddress(text, ca string) (Address, error) {
	u, hosts, query, err := splitURL(text)
	if err != nil {
		return Address{}, err
	}
	all, err := parseHosts(hosts)
	if err != nil {
		return Address{}, err
	}
	if u.Scheme != "postgres" && u.Scheme != "postgresql" {
		return Address{}, errNoURL
	}
	if _, hasPassword := u.User.Password(); hasPassword || query.Has("password") {
		return Address{}, errors.New("the source's URL is shown to others, so it must not have the password; use --source-password-file")
	}
	wants, isRole := roles[query.Get("target_session_attrs")]
	a := Address{
		Host: all[0].host, Port: all[0].port, Database: strings.TrimPrefix(u.Path, "/"), User: u.User.Username(), SSLMode: query.Get("sslmode"),
		others: append([]endpoint(nil), all[1:]...), wants: wants, channelBinding: query.Get("channel_binding"),
	}
	for _, name := range []string{"sslmode", "target_session_attrs", "channel_binding"} {
		query.Del(name)
	}
	switch {
	case a.Database == "" || a.User == "" || strings.ContainsRune(a.User+a.Database, 0):
		return Address{}, errIncomplete
	case len(query) > 0:
		return Address{}, fmt.Errorf("a capture cannot use the parameter %.40q of the source's URL; a certificate authority goes into --source-ca",
			slices.Min(slices.Collect(maps.Keys(query))))
	case !isRole:
		return Address{}, errors.New("target_session_attrs is one of any, primary, read-write, standby, read-only, prefer-standby")
	case !slices.Contains([]string{"", "disable", "prefer", "require"}, a.channelBinding):
		return Address{}, errors.New("channel_binding is one of disable, prefer, require")
	case a.SSLMode == "" && ca != "":
		a.SSLMode = "verify-full"
	case a.SSLMode == "":
		a.SSLMode = "prefer"
	case !slices.Contains(sslModes, a.SSLMode):
		return Address{}, fmt.Errorf("sslmode is one of %s", strings.Join(sslModes, ", "))
	}
	if ca == "" {
		return a, nil
	}
	if !strings.HasPrefix(a.SSLMode, "verify-") {
		return Address{}, errors.New("a certificate authority needs sslmode=verify-full or verify-ca")
	}
	a.roots = x509.NewCertPool()
	if !a.roots.AppendCertsFromPEM([]byte(ca)) {
		return Address{}, errors.New("the certificate authority has no certificate in PEM")
	}
	return a, nil
}

// IsPlain reports whether the address names one server, which must be a primary.
func (a Address) IsPlain() bool { return len(a.others) == 0 && a.wants == wantsPrimary }

// Hosts returns an address for each host.
func (a Address) Hosts() []Address {
	others := a.others
	a.others = nil
	hosts := []Address{a}
	for _, other := range others {
		a.Host = other.host
		a.Port = other.port
		hosts = append(hosts, a)
	}
	return hosts
}

// Endpoint returns HOST:PORT of the first host.
func (a Address) Endpoint() string { return net.JoinHostPort(a.Host, strconv.Itoa(int(a.Port))) }

// Login returns USER@HOST:PORT with all hosts, which is whom the password is for.
func (a Address) Login() string {
	var endpoints []string
	for _, host := range a.Hosts() {
		endpoints = append(endpoints, host.Endpoint())
	}
	return a.User + "@" + strings.Join(endpoints, ",")
}

// tlsConfig gives the modes the meaning that they have in libpq: only those named verify check the certificate.
func (a Address) tlsConfig() *tls.Config {
	if a.SSLMode == "disable" {
		return nil
	}
	config := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: a.Host, RootCAs: a.roots, InsecureSkipVerify: a.SSLMode != "verify-full"}
	if a.SSLMode == "verify-ca" {
		config.VerifyConnection = func(state tls.ConnectionState) error {
			options := x509.VerifyOptions{Roots: a.roots, Intermediates: x509.NewCertPool()}
			for _, c := range state.PeerCertificates[1:] {
				options.Intermediates.AddCert(c)
			}
			_, err := state.PeerCertificates[0].Verify(options)
			return err
		}
	}
	return config
}
