package etcdmember

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/fileutil"
	"go.etcd.io/etcd/server/v3/storage/datadir"
	"go.etcd.io/etcd/server/v3/storage/wal"

	"github.com/tidemark-io/tidemark/vfs"
)

const (
	identityFile    = "identity.json"
	identityVersion = 1
	lockFile        = "lock"
)

// identity is saved once a member has caught up, before it gets a vote. Data without it is of a start that did not finish.
type identity struct {
	Version int    `json:"version"`
	Node    int32  `json:"node"`
	Cluster uint64 `json:"cluster,string"`
	Member  uint64 `json:"member,string"`
}

// directory is the locked directory of a member. etcd's own files are in member/.
type directory struct {
	path     string
	log      *slog.Logger
	lock     *fileutil.LockedFile
	identity *identity // nil if there is no data to restart from
}

func openDirectory(path string, node int32, log *slog.Logger) (*directory, error) {
	if err := vfs.EnsureDir(vfs.OS(), path); err != nil {
		return nil, err
	}
	if err := os.Chmod(path, fileutil.PrivateDirMode); err != nil { // it holds password hashes
		log.Warn("cannot make etcd's directory private", "error", err)
	}
	lock, err := fileutil.TryLockFile(filepath.Join(path, lockFile), os.O_WRONLY|os.O_CREATE, fileutil.PrivateFileMode)
	if errors.Is(err, fileutil.ErrLocked) {
		return nil, fmt.Errorf("another process has %s open; stop it first", path)
	}
	if err != nil {
		return nil, err
	}
	d := &directory{path: path, log: log, lock: lock}
	if err := d.load(node); err != nil {
		d.close()
		return nil, err
	}
	return d, nil
}

func (d *directory) close() { _ = d.lock.Close() } // nothing was written to it

func (d *directory) load(node int32) error {
	file := filepath.Join(d.path, identityFile)
	text, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return d.setAside()
	}
	if err != nil {
		return err
	}
	var id identity
	if err := json.Unmarshal(text, &id); err != nil {
		return fmt.Errorf("%s is corrupt: %w; %s", file, err, rejoinAdvice(d.path))
	}
	switch {
	case id.Version != identityVersion:
		return fmt.Errorf("%s has version %d, and this release knows %d", file, id.Version, identityVersion)
	case id.Node != node:
		return fmt.Errorf("%s belongs to node %d, and node.id is %d", d.path, id.Node, node)
	case !wal.Exist(datadir.ToWALDir(d.path)): // etcd would create a cluster
		return fmt.Errorf("%s is missing or empty; %s", datadir.ToWALDir(d.path), rejoinAdvice(d.path))
	}
	d.identity = &id
	return nil
}

func rejoinAdvice(dir string) string {
	return fmt.Sprintf("if a majority of the voters is intact, move %s away and this node copies the data from them", dir)
}

func (d *directory) saveIdentity(id identity) error {
	id.Version = identityVersion
	if d.identity != nil && *d.identity == id {
		return nil
	}
	text, _ := json.Marshal(id) // plain data
	if err := vfs.WriteFileAtomic(vfs.OS(), filepath.Join(d.path, identityFile), append(text, '\n')); err != nil {
		return err
	}
	d.identity = &id
	return nil
}

// setAside makes the directory one without data. The identity goes first, so that the next start finishes this after a crash.
func (d *directory) setAside() error {
	if err := os.Remove(filepath.Join(d.path, identityFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	d.identity = nil
	data := datadir.ToMemberDir(d.path)
	kept := data + ".old-" + time.Now().UTC().Format("20060102T150405.000")
	err := os.Rename(data, kept)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	d.log.Warn("data of etcd that is not a current member's is set aside; delete it once the cluster is healthy", "dir", kept)
	return nil
}

// discardAttempt deletes what this process has copied in an attempt to join. Anything older was set aside.
func (d *directory) discardAttempt() error { return os.RemoveAll(datadir.ToMemberDir(d.path)) }
