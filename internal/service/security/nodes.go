package security

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"net"
	"strconv"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/network"
)

// Nodes authenticate each other by mutual TLS on their ordinary listeners, whatever the protocol for clients. Each generates a key
// at start, keeps it in memory and publishes the public half in the metadata log, so there is nothing to configure or rotate,
// and only who can write metadata can become a node.
const (
	nodeProtocol = "tidemark-node/1" // ALPN
	anyNode      = -1
	keptKeys     = 4 // keys of earlier runs only verify the session tokens that they signed
	dialTimeout  = 10 * time.Second
)

type nodeIdentity struct {
	public      ed25519.PublicKey
	private     ed25519.PrivateKey
	certificate tls.Certificate
}

func newNodeIdentity(node int32) (*nodeIdentity, error) {
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{Subject: pkix.Name{CommonName: strconv.Itoa(int(node))}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	return &nodeIdentity{public, private, tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private}}, err
}

// publishKey tells the other nodes how to reach this one. A node without security withdraws the keys of earlier runs.
func (s *Service) publishKey(ctx context.Context) error {
	var keys []ed25519.PublicKey
	old := s.Policy().NodeKeys(s.options.NodeID)
	if s.identity != nil {
		keys = append(append(keys, s.identity.public), old[:min(len(old), keptKeys-1)]...)
	} else if len(old) == 0 {
		return nil
	}
	return s.Policy().SetNodeKeys(ctx, s.options.NodeID, keys)
}

// nodeTLSConfig serves both ends of a connection with the given node, or with anyNode.
func (s *Service) nodeTLSConfig(peer int32) *tls.Config {
	return &tls.Config{
		MinVersion:   tls.VersionTLS13,
		NextProtos:   []string{nodeProtocol},
		Certificates: []tls.Certificate{s.identity.certificate},

		// The pinned key replaces the verification of chain and host name.
		ClientAuth:         tls.RequireAnyClientCert,
		InsecureSkipVerify: true,
		VerifyConnection:   func(state tls.ConnectionState) error { return s.verifyNode(state.PeerCertificates[0], peer) },

		SessionTicketsDisabled:      true,
		DynamicRecordSizingDisabled: true,
	}
}

func (s *Service) verifyNode(c *x509.Certificate, want int32) error {
	id, err := strconv.ParseInt(c.Subject.CommonName, 10, 32)
	switch {
	case err != nil:
		return errors.New("the peer is not a node")
	case want != anyNode && int32(id) != want:
		return fmt.Errorf("the peer is node %d, not node %d", id, want)
	}
	if keys := s.Policy().NodeKeys(int32(id)); len(keys) == 0 || !keys[0].Equal(c.PublicKey) {
		return fmt.Errorf("the peer does not have the key that node %d published", id)
	}
	return nil
}

// Dial connects to a Kafka or Flight listener of a node. If both nodes have a secured listener, the connection is encrypted and
// mutually authenticated, and the peer grants it every right. Otherwise it needs [Options.PlaintextPeers].
func (s *Service) Dial(ctx context.Context, node int32, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	plaintext := s.identity == nil || len(s.Policy().NodeKeys(node)) == 0
	if plaintext && !s.options.PlaintextPeers {
		return nil, fmt.Errorf("node %d has published no key: it is still starting, or has no secured listener", node)
	}
	nc, err := network.Dial(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	nc = network.ForRequests(nc)
	if plaintext {
		return nc, nil
	}
	config := s.nodeTLSConfig(node)
	config.ServerName, _, _ = net.SplitHostPort(address) // for proxies that route by SNI
	conn := newTLSConn(nc, tls.Client, config)
	if err := conn.HandshakeContext(ctx); err != nil {
		_ = nc.Close()
		return nil, fmt.Errorf("TLS handshake with node %d at %s: %w", node, address, err)
	}
	return conn, nil
}
