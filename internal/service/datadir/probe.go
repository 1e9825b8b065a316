package datadir

import (
	"errors"
	"path"

	"github.com/tidemark-io/tidemark/vfs"
)

const probeFile = "tidemark.probe"

// Probe writes and syncs one byte in the directory. It blocks for as long as the disk does.
func (d *Dir) Probe() error {
	file, err := d.FS.Open(path.Join(d.Path, probeFile), vfs.Create)
	if err != nil {
		return err
	}
	if _, err = file.WriteAt([]byte{'\n'}, 0); err == nil {
		err = file.Sync()
	}
	return errors.Join(err, file.Close())
}
