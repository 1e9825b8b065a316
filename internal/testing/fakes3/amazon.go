package fakes3

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/network"
)

// Region is the region of a bucket under Amazon's host names.
const Region = "eu-central-1"

func isAmazon(host string) bool { return strings.Contains(host, ".amazonaws.com") }

// StartAsAmazon serves the bucket over TLS under Amazon's host name until the test ends, and returns s. Clients then use their
// defaults, which an endpoint in the URL would change.
//
// It replaces [network.Dial] by a function that sends all of Amazon's names to a loopback port, and gives the process static keys. So
// the test must not run beside others. It gets no help with other services of AWS, whose clients have their own dialer.
func (s *Server) StartAsAmazon(t testing.TB) *Server {
	t.Helper()
	certificate, err := selfSigned(fmt.Sprintf("%s.s3.%s.amazonaws.com", s.options.Bucket, Region))
	if err != nil {
		t.Fatal(err)
	}
	authority := filepath.Join(t.TempDir(), "authority.pem")
	if err := os.WriteFile(authority, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate.Certificate[0]}), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, value := range map[string]string{
		"AWS_CA_BUNDLE": authority, "AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret", "AWS_EC2_METADATA_DISABLED": "true",
		"AWS_CONFIG_FILE": os.DevNull, "AWS_SHARED_CREDENTIALS_FILE": os.DevNull, "AWS_PROFILE": "", "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS": "true",
		"NO_PROXY": ".amazonaws.com",
	} {
		t.Setenv(name, value)
	}
	listener, err := network.Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	dial := network.Dial
	network.Dial = func(ctx context.Context, kind, address string) (net.Conn, error) {
		if isAmazon(address) {
			address = listener.Addr().String()
		}
		if host, _, _ := net.SplitHostPort(address); host != "localhost" && !net.ParseIP(host).IsLoopback() { // such as a proxy
			return nil, fmt.Errorf("%s is not on this machine", address)
		}
		return dial(ctx, kind, address)
	}
	t.Cleanup(func() { network.Dial = dial })
	return s.serveUntilEnd(t, tls.NewListener(listener, &tls.Config{Certificates: []tls.Certificate{certificate}, MinVersion: tls.VersionTLS12}))
}

// AmazonURL returns a value for --store after [Server.StartAsAmazon].
func (s *Server) AmazonURL(prefix string) string {
	return fmt.Sprintf("s3://%s/%s?region=%s", s.options.Bucket, prefix, Region)
}

func selfSigned(name string) (tls.Certificate, error) {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return tls.Certificate{}, err
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), DNSNames: []string{name}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(1, 0, 0),
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private}, err
}
