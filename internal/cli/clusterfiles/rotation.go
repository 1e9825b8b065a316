package clusterfiles

import (
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// RotationStep is a step in the replacement of an authority. Each must have reached every node before the next begins.
type RotationStep string

// The steps of [ReplaceAuthority], in order.
const (
	// TrustNew creates an authority, and has it trusted beside the old one.
	TrustNew RotationStep = "trust"
	// IssueNew issues all certificates from the new authority.
	IssueNew RotationStep = "issue"
	// RetireOld ends the trust in the old authority.
	RetireOld RotationStep = "retire"
)

// During a replacement, the authority that does not issue certificates is kept under one of these names.
func nextFile(file string) string     { return strings.TrimSuffix(file, ".pem") + "-next.pem" }
func previousFile(file string) string { return strings.TrimSuffix(file, ".pem") + "-previous.pem" }

// ReplaceAuthority does one step in the replacement of etcd's authority, or that of the listeners, and then renews all certificates.
// A step that is out of order changes nothing. One that has failed can be repeated.
func ReplaceAuthority(dir string, listeners bool, step RotationStep, c Certificates) (Result, error) {
	if _, _, err := readNodes(dir); err != nil {
		return Result{}, err
	}
	name, file := "Tidemark etcd", filepath.Join(dir, etcdAuthorityFile)
	if listeners {
		name, file = "Tidemark", filepath.Join(dir, listenerAuthorityFile)
	}
	if listeners && !exists(file) {
		return Result{}, fmt.Errorf("the listeners have your own certificates; replace those with 'tidemark cluster renew %s --certs DIR'", dir)
	}
	due := TrustNew
	if exists(nextFile(file)) {
		due = IssueNew
	} else if exists(previousFile(file)) {
		due = RetireOld
	}
	var err error
	switch {
	case step == TrustNew && due == TrustNew:
		err = createNext(name, file, c)
	case step == IssueNew && due == IssueNew:
		err = promoteNext(file)
	case step == RetireOld && due == RetireOld:
		return retirePrevious(dir, file, c)
	case step == TrustNew && due == IssueNew, step == IssueNew && due == RetireOld: // the step is repeated
	default:
		err = fmt.Errorf("the next step is %q, not %q", due, step)
	}
	if err != nil {
		return Result{}, err
	}
	return Renew(dir, c)
}

func createNext(name, file string, c Certificates) error {
	_, content, err := newAuthority(name, c.Now)
	if err != nil {
		return err
	}
	return replaceFile(nextFile(file), content)
}

func promoteNext(file string) error {
	old, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	if err := replaceFile(previousFile(file), old); err != nil {
		return err
	}
	return os.Rename(nextFile(file), file)
}

func retirePrevious(dir, file string, c Certificates) (Result, error) {
	old, err := loadAuthority(previousFile(file))
	if err != nil {
		return Result{}, err
	}
	result, err := renew(dir, c, old.cert)
	if err != nil {
		return Result{}, err
	}
	return result, os.Remove(previousFile(file))
}

// rotating returns the certificates of the authorities that are trusted beside the one in a file, while that is being replaced.
func rotating(file string) (all []*x509.Certificate, err error) {
	for _, name := range []string{previousFile(file), nextFile(file)} {
		if !exists(name) {
			continue
		}
		other, err := loadAuthority(name)
		if err != nil {
			return nil, err
		}
		all = append(all, other.cert)
	}
	return all, nil
}

// distrust removes an authority from those that nodes and clients get.
func (i *issuer) distrust(retired *x509.Certificate) {
	i.trusted = slices.DeleteFunc(i.trusted, retired.Equal)
	i.etcdOthers = slices.DeleteFunc(i.etcdOthers, retired.Equal)
}
