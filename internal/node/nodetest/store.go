package nodetest

import (
	"io"
	"io/fs"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/vfs"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

const storeDir = "shared-store"

// ShareStore gives machines one object store in memory, which survives their power cuts. It sets their Wrap.
func ShareStore(machines []*Machine) {
	store := memfs.New()
	for _, m := range machines {
		m.Config.Store, m.Config.Cluster.SharedStore = storeDir, true
		m.Wrap = func(local vfs.FS) vfs.FS { return mounted{local, store} }
	}
}

// mounted is a machine's disk with the shared store at storeDir.
type mounted struct{ local, store vfs.FS }

func (m mounted) of(name string) vfs.FS {
	if strings.HasPrefix(name, storeDir) {
		if _, err := m.local.Stat("."); err == nil { // a machine without power reaches nothing
			return m.store
		}
	}
	return m.local
}

func (m mounted) Open(name string, mode vfs.Mode) (vfs.File, error) {
	return m.of(name).Open(name, mode)
}
func (m mounted) ResolveLink(name string) (string, error) { return vfs.LinkTarget(m.of(name), name) }
func (m mounted) Remove(name string) error                { return m.of(name).Remove(name) }
func (m mounted) Rename(from, to string) error            { return m.of(from).Rename(from, to) }
func (m mounted) Link(from, to string) error              { return m.of(from).Link(from, to) }
func (m mounted) MkdirAll(name string) error              { return m.of(name).MkdirAll(name) }
func (m mounted) List(name string) ([]fs.DirEntry, error) { return m.of(name).List(name) }
func (m mounted) Stat(name string) (fs.FileInfo, error)   { return m.of(name).Stat(name) }
func (m mounted) Chtimes(name string, t time.Time) error  { return m.of(name).Chtimes(name, t) }
func (m mounted) SyncDir(name string) error               { return m.of(name).SyncDir(name) }
func (m mounted) Lock(name string) (io.Closer, error)     { return m.of(name).Lock(name) }
