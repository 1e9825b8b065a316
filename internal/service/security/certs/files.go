// Package certs loads TLS certificates from PEM files, reloads them when they change, and maps client certificates to user names
// by Kafka's rules.
package certs

import (
	"bytes"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// Files names the PEM files of a server. ClientCA may be empty.
type Files struct{ Cert, Key, ClientCA string }

// Bundle is the immutable content of [Files].
type Bundle struct {
	Certificate tls.Certificate
	ClientCAs   []*x509.Certificate
	ClientPool  *x509.CertPool // nil without ClientCAs

	digest [sha256.Size]byte
}

// Load reads the files.
func (f Files) Load() (*Bundle, error) {
	cert, err := LoadKeyPair(f.Cert, f.Key)
	if err != nil {
		return nil, err
	}
	b := &Bundle{Certificate: cert}
	content := bytes.Join(cert.Certificate, nil)
	if f.ClientCA != "" {
		if b.ClientCAs, err = LoadCAs(f.ClientCA); err != nil {
			return nil, err
		}
		b.ClientPool = Pool(b.ClientCAs)
	}
	for _, ca := range b.ClientCAs {
		content = append(content, ca.Raw...)
	}
	b.digest = sha256.Sum256(content)
	return b, nil
}

// readPEM reads a file without the byte order mark that some editors add, which would hide the first block.
func readPEM(file string) ([]byte, error) {
	text, err := os.ReadFile(file)
	if err == nil && !bytes.Contains(text, []byte("-----BEGIN ")) {
		err = fmt.Errorf("%s is not a PEM file: convert DER, PKCS#12 and JKS files with openssl or keytool", file)
	}
	return bytes.ReplaceAll(text, []byte("\xef\xbb\xbf"), nil), err
}

// LoadKeyPair reads a certificate chain and its private key. Both may be in one file.
func LoadKeyPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, err := readPEM(certFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := readPEM(keyFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	if _, err := ParseCertificates(cert); err != nil {
		return tls.Certificate{}, fmt.Errorf("%s: %w", certFile, err)
	}
	pair, err := tls.X509KeyPair(cert, key)
	switch {
	case err != nil && bytes.Contains(key, []byte("ENCRYPTED")):
		return pair, fmt.Errorf("%s is encrypted: decrypt it with openssl pkey", keyFile)
	case err != nil:
		return pair, fmt.Errorf("%s and %s: %w", certFile, keyFile, err)
	}
	return pair, nil
}

// LoadCAs reads a file of at least one certificate.
func LoadCAs(file string) ([]*x509.Certificate, error) {
	text, err := readPEM(file)
	if err != nil {
		return nil, err
	}
	cas, err := ParseCertificates(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return cas, nil
}

// ParseCertificates parses every certificate of a PEM text. It fails if there is none or one is corrupt.
func ParseCertificates(text []byte) (all []*x509.Certificate, err error) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "CERTIFICATE" {
			continue
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, err
		}
		all = append(all, c)
	}
	switch {
	case len(all) != bytes.Count(text, []byte("-----BEGIN CERTIFICATE-----")):
		return nil, errors.New("a certificate is truncated or corrupt")
	case len(all) == 0:
		return nil, errors.New("no certificate found")
	}
	return all, nil
}

// Pool returns a pool of certificates.
func Pool(cas []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, ca := range cas {
		pool.AddCert(ca)
	}
	return pool
}

// Reloader keeps a [Bundle] current. It compares content, so it follows swapped symbolic links as well as rewritten files. It is
// safe for concurrent use.
type Reloader struct {
	files   Files
	log     *slog.Logger
	current atomic.Pointer[Bundle]

	mu      sync.Mutex
	checked time.Time
	problem string // logged last
}

const reloadInterval = time.Second

// NewReloader loads the files.
func NewReloader(f Files, log *slog.Logger) (*Reloader, error) {
	b, err := f.Load()
	if err != nil {
		return nil, err
	}
	r := &Reloader{files: f, log: log, checked: time.Now()}
	r.current.Store(b)
	return r, nil
}

// Bundle returns the newest usable content. It reads the files at most once a second.
func (r *Reloader) Bundle() *Bundle {
	if r.mu.TryLock() {
		defer r.mu.Unlock()
		if time.Since(r.checked) >= reloadInterval {
			r.reload()
			r.checked = time.Now()
		}
	}
	return r.current.Load()
}

func (r *Reloader) reload() {
	b, err := r.files.Load()
	if err != nil {
		if err.Error() != r.problem {
			r.problem = err.Error()
			r.log.Error("cannot reload the TLS files; the previous ones stay in use", "error", err)
		}
		return
	}
	r.problem = ""
	if b.digest != r.current.Load().digest {
		r.current.Store(b)
		r.log.Info("TLS files reloaded", "subject", b.Certificate.Leaf.Subject.String(), "expires", b.Certificate.Leaf.NotAfter)
	}
}

// FirstExpiry returns the earlier of a time and the expiry of a file's certificates. The zero time, and a file that cannot be read,
// do not count.
func FirstExpiry(first time.Time, file string) time.Time {
	all, _ := LoadCAs(file)
	for _, c := range all {
		if first.IsZero() || c.NotAfter.Before(first) {
			first = c.NotAfter
		}
	}
	return first
}
