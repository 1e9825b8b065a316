// Package authtest makes certificates, OAuth tokens and Kafka requests for tests and benchmarks. Its functions panic on errors.
package authtest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"os"
	"path/filepath"
	"time"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func write(dir, name string, content []byte) string {
	file := filepath.Join(dir, name)
	return must(file, os.WriteFile(file, content, 0o600))
}

// CA is a certificate authority.
type CA struct {
	File        string // its certificate, as PEM
	Certificate *x509.Certificate

	dir string
	key *ecdsa.PrivateKey
}

// Identity is a certificate with its key.
type Identity struct {
	File string // both, as PEM
	Pair tls.Certificate
}

// Year is a comfortable lifetime.
const Year = 365 * 24 * time.Hour

func template(name string, lifetime time.Duration) *x509.Certificate {
	return &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotBefore: time.Now().Add(-Year), NotAfter: time.Now().Add(lifetime)}
}

func newKey() *ecdsa.PrivateKey { return must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)) }

// NewCA creates an authority that keeps its files in dir.
func NewCA(dir string) *CA {
	key, c := newKey(), template("Test CA", Year)
	c.IsCA, c.BasicConstraintsValid, c.KeyUsage = true, true, x509.KeyUsageCertSign
	der := must(x509.CreateCertificate(rand.Reader, c, c, key.Public(), key))
	return &CA{write(dir, "ca.pem", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})), must(x509.ParseCertificate(der)), dir, key}
}

// Issue signs a certificate for CN=name, localhost and 127.0.0.1. With a negative lifetime it has expired.
func (ca *CA) Issue(name string, lifetime time.Duration) Identity {
	key, c := newKey(), template(name, lifetime)
	c.DNSNames, c.IPAddresses = []string{"localhost"}, []net.IP{net.IPv4(127, 0, 0, 1)}
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: must(x509.CreateCertificate(rand.Reader, c, ca.Certificate, key.Public(), ca.key))})
	text = append(text, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(key))})...)
	return Identity{write(ca.dir, name+".pem", text), must(tls.X509KeyPair(text, text))}
}

// Client returns the configuration of a client that trusts the authority and presents the given certificates.
func (ca *CA) Client(certificates ...tls.Certificate) *tls.Config {
	roots := x509.NewCertPool()
	roots.AddCert(ca.Certificate)
	return &tls.Config{RootCAs: roots, ServerName: "localhost", Certificates: certificates}
}
