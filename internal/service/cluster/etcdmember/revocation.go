package etcdmember

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"fmt"
	"math/big"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/service/cluster/quorum"
	"github.com/tidemark-io/tidemark/vfs"
)

const (
	// revocationFile is the list that both ports check at each connection. It is a copy of what etcd has.
	revocationFile     = "revoked.crl"
	revocationInterval = time.Second
	// registerInterval is how often a node looks whether its certificate was renewed.
	registerInterval = 5 * time.Second
)

func (d *directory) revocationPath() string { return filepath.Join(d.path, revocationFile) }

// loadRevoked returns the serial numbers in the list, as [quorum.Serial] writes them.
func (d *directory) loadRevoked() (serials []string, err error) {
	der, err := os.ReadFile(d.revocationPath())
	if err != nil {
		return nil, err
	}
	list, err := x509.ParseRevocationList(der)
	if err != nil {
		return nil, err
	}
	for _, entry := range list.RevokedCertificateEntries {
		serials = append(serials, quorum.Serial(entry.SerialNumber))
	}
	return serials, nil
}

// saveRevoked replaces the list. Nodes do not have the authority's key, and etcd trusts the file without checking who signed it.
func (d *directory) saveRevoked(serials []string) error {
	now := time.Now()
	list := &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: now, NextUpdate: now.AddDate(100, 0, 0)}
	for _, serial := range serials {
		number, ok := new(big.Int).SetString(serial, 16)
		if !ok {
			return fmt.Errorf("%q is not the serial number of a certificate", serial)
		}
		list.RevokedCertificateEntries = append(list.RevokedCertificateEntries, x509.RevocationListEntry{SerialNumber: number, RevocationTime: now})
	}
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		return err
	}
	der, err := x509.CreateRevocationList(rand.Reader, list, &x509.Certificate{KeyUsage: x509.KeyUsageCRLSign, SubjectKeyId: []byte{1}}, key)
	if err != nil {
		return err
	}
	return vfs.WriteFileAtomic(vfs.OS(), d.revocationPath(), der)
}

// applyRevocations brings the list up to date with the member's copy of etcd.
func (m *member) applyRevocations(ctx context.Context) error {
	revoked, err := m.localRange(ctx, quorum.RevokedPrefix)
	if err != nil {
		return err
	}
	var serials []string
	for _, pair := range revoked.Kvs {
		serials = append(serials, strings.TrimPrefix(string(pair.Key), quorum.RevokedPrefix))
	}
	if saved, err := m.dir.loadRevoked(); err == nil && slices.Equal(saved, serials) {
		return nil
	}
	return m.dir.saveRevoked(serials)
}

// registerCertificates records each certificate that the node uses, so that its removal can revoke them all. It runs until ctx ends.
func (m *member) registerCertificates(ctx context.Context) {
	for registered := ""; ctx.Err() == nil; {
		serial, err := m.o.Quorum.OwnSerial()
		if err == nil && serial != registered {
			err = m.o.Quorum.Register(ctx, m.o.Node, serial)
		}
		if err == nil {
			registered = serial
		} else {
			m.o.Log.Debug("the node's certificate for etcd is not registered yet", "error", err)
		}
		_ = backoff.Sleep(ctx, registerInterval) // the loop's condition checks
	}
}
