// Package pgsource is all that a capture says to PostgreSQL: it connects, reads the catalog, manages the slot and the
// publication, reads chunks of rows and receives the stream of changes. It needs PostgreSQL 15 or later, and no superuser.
package pgsource

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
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
}

// ParseAddress reads a URL without a password, and certificate authorities as PEM, which may be empty. Its errors do not repeat the URL.
func ParseAddress(text, ca string) (Address, error) {
	u, err := url.Parse(text)
	if err != nil || (u.Scheme != "postgres" && u.Scheme != "postgresql") || u.Fragment != "" {
		return Address{}, errors.New("the source must be a URL such as postgres://USER@HOST:5432/DATABASE")
	}
	query, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return Address{}, errors.New("the parameters of the source's URL are malformed")
	}
	if _, hasPassword := u.User.Password(); hasPassword || query.Has("password") {
		return Address{}, errors.New("the source's URL is shown to others, so it must not have the password; use --source-password-file")
	}
	port, err := strconv.ParseUint(cmp.Or(u.Port(), "5432"), 10, 16)
	a := Address{Host: u.Hostname(), Port: uint16(port), Database: strings.TrimPrefix(u.Path, "/"), User: u.User.Username(), SSLMode: query.Get("sslmode")}
	query.Del("sslmode")
	switch {
	case err != nil || port == 0:
		return Address{}, errors.New("the port in the source's URL must be from 1 to 65535")
	case a.Host == "" || a.Database == "" || a.User == "" || strings.ContainsAny(a.Host, `/\,`) || strings.ContainsRune(a.User+a.Database, 0):
		return Address{}, errors.New("the source's URL needs a user, one host and a database, as in postgres://USER@HOST/DATABASE")
	case len(query) > 0:
		return Address{}, errors.New("the only parameter of the source's URL is sslmode; a certificate authority goes into --source-ca")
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

// Login returns USER@HOST:PORT, which is whom the password is for.
func (a Address) Login() string {
	return a.User + "@" + net.JoinHostPort(a.Host, strconv.Itoa(int(a.Port)))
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
