package datadir

import (
	"encoding/json"
	"errors"
	"io/fs"
	"path"

	"github.com/tidemark-io/tidemark/vfs"
)

// positionFile is how a node of a cluster notices metadata that is older than its data directory.
const positionFile = "tidemark.metadata-position"

// Position is what a node has recorded of its place in the metadata log.
type Position struct {
	// Count is the node's position as package regression defines it.
	Count uint64 `json:"position"`
	// Regressed is set from when the node finds older metadata until all its replicas are in sync again.
	Regressed bool `json:"regressed,omitempty"`
}

// IsOfCluster reports whether a node of a cluster has used a data directory, so that its partitions may have other replicas.
func IsOfCluster(fsys vfs.FS, dir string) bool {
	_, err := fsys.Stat(path.Join(dir, positionFile))
	return !errors.Is(err, fs.ErrNotExist)
}

// LoadPosition returns the recorded position, or zero if there is none. A corrupt file is kept aside and counts as none.
func (d *Dir) LoadPosition() (Position, error) {
	data, err := vfs.ReadFile(d.FS, path.Join(d.Path, positionFile))
	if errors.Is(err, fs.ErrNotExist) {
		return Position{}, nil
	}
	var p Position
	if err == nil {
		err = json.Unmarshal(data, &p)
	}
	if err != nil {
		return Position{}, d.keep(d.Path, positionFile, err)
	}
	d.regressed.Store(p.Regressed)
	return p, nil
}

// StorePosition records a position durably. [Dir.Regressed] follows it even if that fails.
func (d *Dir) StorePosition(p Position) error {
	d.regressed.Store(p.Regressed)
	if err := d.StillThere(); err != nil {
		return err
	}
	data, _ := json.Marshal(p) // plain data
	return vfs.WriteFileAtomic(d.FS, path.Join(d.Path, positionFile), append(data, '\n'))
}

// Regressed reports whether the logs may hold acknowledged records that the metadata and their leaders know nothing of.
func (d *Dir) Regressed() bool { return d.regressed.Load() }
