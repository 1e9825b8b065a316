package clientauth

import (
	"bytes"
	"cmp"
	"crypto/sha1"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/pavlo-v-chernykh/keystore-go/v4"
	"software.sslmate.com/src/go-pkcs12"

	"github.com/tidemark-io/tidemark/internal/service/security/certs"
)

// Stores are told apart by content: since Java 9, keytool writes PKCS#12 into files that are still named .jks.
func isPEM(data []byte) bool { return bytes.Contains(data, []byte("-----BEGIN ")) }
func isJKS(data []byte) bool { return bytes.HasPrefix(data, []byte("\xfe\xed\xfe\xed")) }

// loadTrustStore reads the certificates of a PEM, JKS or PKCS#12 file.
func loadTrustStore(file, password string) (cas []*x509.Certificate, err error) {
	data, err := os.ReadFile(file)
	switch {
	case err != nil:
		return nil, err
	case isPEM(data):
		return certs.LoadCAs(file)
	case isJKS(data):
		cas, err = jksCertificates(data, password)
	default:
		cas, err = pkcs12.DecodeTrustStore(data, password)
	}
	if err == nil && len(cas) == 0 {
		err = errors.New("no trusted certificate found")
	}
	if err != nil {
		return nil, fmt.Errorf("%s (check ssl.truststore.password): %w", file, err)
	}
	return cas, nil
}

// loadKeyStore reads the first private key, with its chain, of a PEM, JKS or PKCS#12 file.
func loadKeyStore(file, password, keyPassword string) (pair tls.Certificate, err error) {
	data, err := os.ReadFile(file)
	switch {
	case err != nil:
		return pair, err
	case isPEM(data):
		return certs.LoadKeyPair(file, file)
	case isJKS(data):
		pair, err = jksKeyPair(data, password, cmp.Or(keyPassword, password))
	default:
		pair, err = pkcs12KeyPair(data, password)
	}
	if err != nil {
		err = fmt.Errorf("%s (check ssl.keystore.password): %w", file, err)
	}
	return pair, err
}

func pkcs12KeyPair(data []byte, password string) (pair tls.Certificate, err error) {
	key, leaf, chain, err := pkcs12.DecodeChain(data, password)
	if err != nil {
		return pair, err
	}
	pair = tls.Certificate{PrivateKey: key, Certificate: [][]byte{leaf.Raw}}
	for _, c := range chain {
		pair.Certificate = append(pair.Certificate, c.Raw)
	}
	return pair, nil
}

func openJKS(data []byte, password string) (keystore.KeyStore, error) {
	store := keystore.New(keystore.WithOrderedAliases())
	return store, store.Load(bytes.NewReader(data), []byte(password))
}

func jksCertificates(data []byte, password string) ([]*x509.Certificate, error) {
	if password == "" { // as in Java: no password, no integrity check
		data = withDigestOfNoPassword(data)
	}
	store, err := openJKS(data, password)
	if err != nil {
		return nil, err
	}
	var der []byte
	for _, alias := range store.Aliases() {
		if entry, err := store.GetTrustedCertificateEntry(alias); err == nil {
			der = append(der, entry.Certificate.Content...)
		}
	}
	return x509.ParseCertificates(der)
}

// withDigestOfNoPassword replaces the digest that ends a JKS file. It is the hash of the password, a fixed phrase and the content.
func withDigestOfNoPassword(data []byte) []byte {
	content := data[:max(len(data)-sha1.Size, 0)]
	digest := sha1.Sum(slices.Concat([]byte("Mighty Aphrodite"), content))
	return slices.Concat(content, digest[:])
}

func jksKeyPair(data []byte, password, keyPassword string) (pair tls.Certificate, err error) {
	store, err := openJKS(data, password)
	if err != nil {
		return pair, err
	}
	for _, alias := range store.Aliases() {
		if !store.IsPrivateKeyEntry(alias) {
			continue
		}
		entry, err := store.GetPrivateKeyEntry(alias, []byte(keyPassword))
		if err != nil {
			return pair, err
		}
		for _, c := range entry.CertificateChain {
			pair.Certificate = append(pair.Certificate, c.Content)
		}
		pair.PrivateKey, err = x509.ParsePKCS8PrivateKey(entry.PrivateKey)
		return pair, err
	}
	return pair, errors.New("no private key found")
}
