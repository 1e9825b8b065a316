package clusterfiles

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/service/security/certs"
)

const (
	authorityLifetime = 20 * 365 * 24 * time.Hour
	// clockSkew is how long before now a certificate becomes valid, for machines whose clocks are behind.
	clockSkew = 24 * time.Hour
)

// authority signs certificates.
type authority struct {
	cert *x509.Certificate
	key  crypto.Signer
}

// newAuthority also returns the PEM file of its certificate and key.
func newAuthority(name string, now time.Time) (*authority, []byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	template := &x509.Certificate{
		Subject:   pkix.Name{CommonName: name + " " + rand.Text()[:8]}, // a trust store may hold those of several clusters
		NotBefore: now.Add(-clockSkew), NotAfter: now.Add(authorityLifetime),
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, nil, err
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, nil, err
	}
	file, err := encodePair(tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key})
	return &authority{cert: cert, key: key}, file, err
}

func loadAuthority(file string) (*authority, error) {
	pair, err := certs.LoadKeyPair(file, file)
	if err != nil {
		return nil, err
	}
	key, canSign := pair.PrivateKey.(crypto.Signer)
	if !canSign || !pair.Leaf.IsCA {
		return nil, fmt.Errorf("%s is not a certificate authority", file)
	}
	return &authority{cert: pair.Leaf, key: key}, nil
}

// issue returns a PEM file with a new key and its certificate for the hosts.
func (a *authority) issue(hosts []string, now, expires time.Time, usages ...x509.ExtKeyUsage) ([]byte, error) {
	if expires.After(a.cert.NotAfter) {
		return nil, fmt.Errorf("the authority expires on %s, before the certificates would", a.cert.NotAfter.Format(time.DateOnly))
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		Subject:   pkix.Name{CommonName: "Tidemark node"},
		NotBefore: now.Add(-clockSkew), NotAfter: expires,
		BasicConstraintsValid: true, KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: usages,
	}
	for _, host := range slices.Compact(slices.Sorted(slices.Values(hosts))) {
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, a.cert, key.Public(), a.key)
	if err != nil {
		return nil, err
	}
	return encodePair(tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key})
}

// encodePair puts a chain and its key into one file, so that a running node never reads one without the other.
func encodePair(pair tls.Certificate) ([]byte, error) {
	key, err := x509.MarshalPKCS8PrivateKey(pair.PrivateKey)
	if err != nil {
		return nil, err
	}
	var file []byte
	for _, der := range pair.Certificate {
		file = append(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
	}
	return append(file, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...), nil
}

func encodeCertificates(all ...*x509.Certificate) (file []byte) {
	for _, cert := range all {
		file = append(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw})...)
	}
	return file
}
