package clusterfiles

import (
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/service/security/certs"
)

// Certificates say where the certificates of nodes come from.
type Certificates struct {
	// Own is a directory with the user's certificates for the listeners: HOST.pem, with its key or beside HOST-key.pem, and ca.pem
	// unless the system trusts them. If it is empty, the cluster's own authority issues them. etcd's always come from an
	// authority of its own, because any certificate from that gives full access.
	Own string
	// Lifetime is how long issued certificates last.
	Lifetime time.Duration
	Now      time.Time
}

// issuer makes the certificates of nodes.
type issuer struct {
	Certificates
	etcd      *authority
	listeners *authority // nil if the user has their own
	// trusted is what clients verify the listeners against; nil means the system's authorities.
	trusted []*x509.Certificate
	// etcdOthers are trusted beside etcd while that is being replaced.
	etcdOthers []*x509.Certificate
}

// newIssuer creates the authorities.
func newIssuer(c Certificates, out *changes) (*issuer, error) {
	i := &issuer{Certificates: c}
	var file []byte
	var err error
	if i.etcd, file, err = newAuthority("Tidemark etcd", c.Now); err != nil {
		return nil, err
	}
	out.add(etcdAuthorityFile, file)
	if c.Own != "" {
		return i, i.trust(filepath.Join(c.Own, caFile))
	}
	if i.listeners, file, err = newAuthority("Tidemark", c.Now); err != nil {
		return nil, err
	}
	out.add(listenerAuthorityFile, file)
	i.trusted = []*x509.Certificate{i.listeners.cert}
	return i, nil
}

// loadIssuer reads the authorities of a cluster's directory.
func loadIssuer(c Certificates, dir string) (*issuer, error) {
	i := &issuer{Certificates: c}
	var err error
	if i.etcd, err = loadAuthority(filepath.Join(dir, etcdAuthorityFile)); err != nil {
		return nil, err
	}
	if i.etcdOthers, err = rotating(filepath.Join(dir, etcdAuthorityFile)); err != nil {
		return nil, err
	}
	if err := i.trust(filepath.Join(dir, caFile)); err != nil {
		return nil, err
	}
	file := filepath.Join(dir, listenerAuthorityFile)
	switch {
	case exists(file) && c.Own != "":
		return nil, fmt.Errorf("the listeners' certificates come from %s; to change to your own, move that away and use 'tidemark cluster renew'", file)
	case exists(file):
		if i.listeners, err = loadAuthority(file); err != nil {
			return nil, err
		}
		err = errors.Join(i.trust(file), i.trust(nextFile(file)))
	case c.Own != "":
		err = i.trust(filepath.Join(c.Own, caFile))
	}
	return i, err
}

func exists(file string) bool {
	_, err := os.Stat(file)
	return !errors.Is(err, fs.ErrNotExist)
}

// trust adds the authorities in a file, if it exists. Earlier ones stay, since nodes get their new certificates one at a time.
func (i *issuer) trust(file string) error {
	if !exists(file) {
		return nil
	}
	all, err := certs.LoadCAs(file)
	for _, cert := range all {
		if !slices.ContainsFunc(i.trusted, cert.Equal) {
			i.trusted = append(i.trusted, cert)
		}
	}
	return err
}

func (i *issuer) expires() time.Time { return i.Now.Add(i.Lifetime) }

func (i *issuer) coversListeners() bool { return i.listeners != nil || i.Own != "" }

// issue adds a node's certificates: for etcd, and for the listeners if it has a source of those.
func (i *issuer) issue(n node, out *changes) error {
	file, err := i.etcd.issue([]string{hostOf(n.etcd)}, i.Now, i.expires(), x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth)
	if err != nil {
		return err
	}
	out.add(filepath.Join(n.name, etcdCertFile), file)
	out.add(filepath.Join(n.name, etcdCAFile), append(encodeCertificates(i.etcd.cert), encodeCertificates(i.etcdOthers...)...))
	switch {
	case i.listeners != nil:
		hosts := slices.Concat(n.hosts, []string{"localhost", "127.0.0.1"}) // for probes on the machine itself
		file, err = i.listeners.issue(hosts, i.Now, i.expires(), x509.ExtKeyUsageServerAuth)
	case i.Own != "":
		file, err = i.readOwn(n)
	default:
		return nil
	}
	if err != nil {
		return err
	}
	out.add(filepath.Join(n.name, listenerCertFile), file)
	return nil
}

// readOwn returns the user's certificate for a node, if clients will accept it.
func (i *issuer) readOwn(n node) ([]byte, error) {
	host := hostOf(n.kafka)
	certFile := filepath.Join(i.Own, host+".pem")
	keyFile := filepath.Join(i.Own, host+"-key.pem")
	if !exists(keyFile) {
		keyFile = certFile
	}
	pair, err := certs.LoadKeyPair(certFile, keyFile)
	if err != nil {
		return nil, err
	}
	options := x509.VerifyOptions{DNSName: host, CurrentTime: i.Now, Intermediates: x509.NewCertPool()}
	if i.trusted != nil {
		options.Roots = certs.Pool(i.trusted)
	}
	for _, der := range pair.Certificate[1:] {
		intermediate, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", certFile, err)
		}
		options.Intermediates.AddCert(intermediate)
	}
	_, err = pair.Leaf.Verify(options)
	if _, unknown := errors.AsType[x509.UnknownAuthorityError](err); unknown {
		return nil, fmt.Errorf("%s: %w; put its authority into %s", certFile, err, filepath.Join(i.Own, caFile))
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", certFile, err)
	}
	return encodePair(pair)
}
