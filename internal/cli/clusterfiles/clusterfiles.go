// Package clusterfiles writes the settings, certificates and administrator's profile of a secured cluster with embedded etcd. The
// nodes' settings are the only record of the cluster, so users may edit them.
package clusterfiles

import (
	"cmp"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/node/config"
)

// The files of a cluster's directory.
const (
	profileFile           = "admin.properties"
	caFile                = "ca.pem"
	authorityDir          = "authority"
	listenerAuthorityFile = authorityDir + "/listeners.pem"
	etcdAuthorityFile     = authorityDir + "/etcd.pem"
)

// The files of a node's directory.
const (
	settingsFile     = "tidemark.yaml"
	listenerCertFile = "listeners.pem"
	etcdCertFile     = "etcd.pem"
	etcdCAFile       = "etcd-ca.pem"
)

// DefaultDataDir is the data directory of the nodes of a new cluster.
const DefaultDataDir = "/var/lib/tidemark"

// Options describe a new cluster, or nodes to add to one.
type Options struct {
	// Dir is the cluster's directory.
	Dir string
	// Nodes are HOST, or HOST:PORT for a node that takes five ports from there on.
	Nodes []string
	// Postgres gives a node that is named with a port a sixth, for PostgreSQL clients.
	Postgres bool
	// Voters is 1, 3 or 5; 0 is three if there are that many nodes, and never fewer than before.
	Voters int
	// DataDir is the nodes' data directory. Nodes that share a machine get one inside it. If it is empty, added nodes follow the first.
	DataDir string
	Certificates

	// Store and SharedStore are the settings store and store.shared. Only [Init] uses them.
	Store       string
	SharedStore bool
	// SQLPython, unless it is empty, turns on SQL workers with that interpreter. Only [Init] uses it.
	SQLPython string
}

// Result is a cluster's directory after a change.
type Result struct {
	Nodes   []Node
	Profile string // the file of the administrator's profile
	// Flight lists the Flight listeners of a new cluster, unless all have the default port, at which commands find them.
	Flight string
	// Expires is when the certificates expire that were issued.
	Expires time.Time
	// VotersChanged says that the settings of existing nodes were changed.
	VotersChanged bool
	// ListenersKept says that the listeners' certificates are the user's, and were not replaced.
	ListenersKept bool
}

// Node is a node of a [Result].
type Node struct {
	ID       int32
	Address  string // of its Kafka listener
	Settings string // the file
	Votes    bool
	New      bool
}

func newResult(dir string, nodes []node, old int, voters []config.EtcdVoter, issued *issuer) Result {
	r := Result{Profile: filepath.Join(dir, profileFile), Expires: issued.expires(), ListenersKept: !issued.coversListeners()}
	if old == 0 {
		r.Flight = unusualFlightAddresses(nodes)
	}
	for i, n := range nodes {
		r.Nodes = append(r.Nodes, Node{
			ID: n.id, Address: n.kafka, Settings: filepath.Join(dir, n.name, settingsFile), New: i >= old,
			Votes: slices.ContainsFunc(voters, func(v config.EtcdVoter) bool { return v.NodeID == n.id }),
		})
	}
	return r
}

// Init writes a new cluster into a directory that is empty or missing.
func Init(o Options) (Result, error) {
	if err := checkNew(o); err != nil {
		return Result{}, err
	}
	nodes, err := appendNodes(nil, o.Nodes, o.Postgres)
	if err != nil {
		return Result{}, err
	}
	voters, err := chooseVoters(nodes, nil, o.Voters)
	if err != nil {
		return Result{}, err
	}
	var out changes
	issued, err := newIssuer(o.Certificates, &out)
	if err != nil {
		return Result{}, err
	}
	password := rand.Text()
	secret := rand.Text()
	for _, n := range nodes {
		s := newSettings()
		s.setNode(n, nodes, cmp.Or(o.DataDir, DefaultDataDir))
		s.setVoters(voters)
		if o.Store != "" {
			s.set("store", o.Store)
		}
		if o.SharedStore {
			s.set("store.shared", "true")
		}
		if o.SQLPython != "" {
			s.set("sql", "true")
			s.set("sql-python", o.SQLPython)
		}
		s.set("bootstrap-user", adminUser+":"+password)
		s.set("mirror-secret", secret)
		if len(nodes) >= 3 { // with fewer, writes would stop whenever a node does
			s.setTopicDefault("min.insync.replicas", "2")
		}
		if err := errors.Join(issued.issue(n, &out), s.addTo(&out, n)); err != nil {
			return Result{}, err
		}
	}
	addProfile(&out, newProfile(password), nodes, issued.trusted)
	return newResult(o.Dir, nodes, 0, voters, issued), out.write(o.Dir)
}

// HasNodes reports whether a directory has the settings of all the nodes, which are named as in [Options.Nodes].
func HasNodes(dir string, names []string) bool {
	wanted, err := appendNodes(nil, names, false)
	missing := func(n node) bool { return !exists(filepath.Join(dir, n.name, settingsFile)) }
	return err == nil && !slices.ContainsFunc(wanted, missing)
}

func checkNew(o Options) error {
	entries, err := os.ReadDir(o.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	isDirectory := strings.HasPrefix(o.Store, "file:")
	switch {
	case len(entries) > 0:
		return fmt.Errorf("%s is not empty; for an existing cluster use 'tidemark cluster add' or 'tidemark cluster renew'", o.Dir)
	case isDirectory && !o.SharedStore:
		return errors.New("a cluster needs a bucket as its store, or --store.shared if the directory is the same on every node")
	case o.SharedStore && !isDirectory:
		return errors.New("--store.shared needs --store with a directory, such as file:///mnt/shared")
	}
	_, err = config.Load(config.Sources{Flags: map[string][]string{"store": {o.Store}}})
	return err
}

// Add writes further nodes, with the settings of the first, and updates the voters in the settings of all.
func Add(o Options) (Result, error) {
	old, first, err := readNodes(o.Dir)
	if err != nil {
		return Result{}, err
	}
	nodes, err := appendNodes(old, o.Nodes, o.Postgres)
	if err != nil {
		return Result{}, err
	}
	voters, err := chooseVoters(nodes, first.EtcdVoters, o.Voters)
	if err != nil {
		return Result{}, err
	}
	issued, err := loadIssuer(o.Certificates, o.Dir)
	if err != nil {
		return Result{}, err
	}
	if len(o.Nodes) > 0 && !issued.coversListeners() {
		return Result{}, errors.New("the listeners of this cluster have your own certificates; name their directory with --certs")
	}
	dataDir := cmp.Or(o.DataDir, strings.TrimSuffix(path.Clean(first.DataDir), "/"+old[0].name))
	var out changes
	for _, n := range nodes[len(old):] {
		s, err := readSettings(o.Dir, old[0])
		if err != nil {
			return Result{}, err
		}
		s.setNode(n, nodes, dataDir)
		s.setVoters(voters)
		s.remove("broker.rack")
		s.remove("etcd-dir")
		if err := errors.Join(issued.issue(n, &out), s.addTo(&out, n)); err != nil {
			return Result{}, err
		}
	}
	result := newResult(o.Dir, nodes, len(old), voters, issued)
	result.VotersChanged = !slices.Equal(voters, first.EtcdVoters)
	if result.VotersChanged {
		if err := updateVoters(&out, o.Dir, old, voters); err != nil {
			return Result{}, err
		}
	}
	if err := updateProfile(&out, o.Dir, nodes, issued.trusted); err != nil {
		return Result{}, err
	}
	return result, out.write(o.Dir)
}

func updateVoters(out *changes, dir string, nodes []node, voters []config.EtcdVoter) error {
	for _, n := range nodes {
		s, err := readSettings(dir, n)
		if err != nil {
			return err
		}
		s.setVoters(voters)
		if err := s.addTo(out, n); err != nil {
			return err
		}
	}
	return nil
}

// Renew replaces the keys and certificates of all nodes, for the addresses in their settings. The authorities stay.
func Renew(dir string, c Certificates) (Result, error) { return renew(dir, c, nil) }

// renew is [Renew] that also ends the trust in an authority, unless that is nil.
func renew(dir string, c Certificates, retired *x509.Certificate) (Result, error) {
	nodes, first, err := readNodes(dir)
	if err != nil {
		return Result{}, err
	}
	issued, err := loadIssuer(c, dir)
	if err != nil {
		return Result{}, err
	}
	if retired != nil {
		issued.distrust(retired)
	}
	var out changes
	for _, n := range nodes {
		if err := issued.issue(n, &out); err != nil {
			return Result{}, err
		}
	}
	if err := updateProfile(&out, dir, nodes, issued.trusted); err != nil {
		return Result{}, err
	}
	return newResult(dir, nodes, len(nodes), first.EtcdVoters, issued), out.write(dir)
}
