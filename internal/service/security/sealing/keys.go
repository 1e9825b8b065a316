package sealing

import (
	"crypto/rand"
	"errors"
	"io/fs"
	"path"
	"sync"

	"github.com/tidemark-io/tidemark/vfs"
)

// keyFile holds the key of a node without peers and without mirror-secret. Backups of the metadata and the object store lack it.
const keyFile = "mirror.key"

// Keys are where the key comes from that encrypts the credentials of sources.
type Keys struct {
	Secret  string // the setting mirror-secret, or empty
	FS      vfs.FS
	DataDir string
}

// keyCreation keeps two requests from each making a key.
var keyCreation sync.Mutex

// All returns the keys that may have encrypted credentials.
func (k Keys) All() (keys []string) {
	if k.Secret != "" {
		keys = append(keys, k.Secret)
	}
	if key, err := vfs.ReadFile(k.FS, path.Join(k.DataDir, keyFile)); err == nil {
		keys = append(keys, string(key))
	}
	return keys
}

// Current returns the key to encrypt with.
func (k Keys) Current(clustered bool) (string, error) {
	if k.Secret != "" {
		return k.Secret, nil
	}
	if clustered {
		return "", errors.New("a cluster stores the credentials of a source only if mirror-secret is set, to the same value on every node")
	}
	keyCreation.Lock()
	defer keyCreation.Unlock()
	name := path.Join(k.DataDir, keyFile)
	key, err := vfs.ReadFile(k.FS, name)
	if errors.Is(err, fs.ErrNotExist) {
		key = []byte(rand.Text() + rand.Text())
		err = vfs.WriteFileAtomic(k.FS, name, key)
	}
	return string(key), err
}
