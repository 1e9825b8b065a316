package logcmd

import (
	"io/fs"
	"path/filepath"

	"github.com/tidemark-io/tidemark/internal/node/offline"
	"github.com/tidemark-io/tidemark/vfs"
)

// replayedFS reads the files of a partition as a replay of the journal has left them in memory. The replay knows them only by their
// paths in the data directory, whatever path the user gave.
type replayedFS struct {
	vfs.FS
	named    string // the partition's directory, as the user gave it
	resolved string // the same in the data directory
}

// replayedFiles returns the files of the partition in dir, for reading.
func replayedFiles(data *offline.StoppedDir, dir string) (vfs.FS, error) {
	resolved, dataDir, err := dataDirOf(dir)
	if err != nil {
		return nil, err
	}
	if dataDir != "" && dataDir != resolved && filepath.Dir(resolved) != dataDir { // a link in the data directory leads elsewhere
		resolved = filepath.Join(dataDir, filepath.Base(dir))
	}
	return replayedFS{FS: data.FS(), named: dir, resolved: resolved}, nil
}

func (f replayedFS) resolve(name string) string {
	within, err := filepath.Rel(f.named, name)
	if err != nil || !filepath.IsLocal(within) {
		return name
	}
	return filepath.Join(f.resolved, within)
}

func (f replayedFS) Open(name string, mode vfs.Mode) (vfs.File, error) {
	return f.FS.Open(f.resolve(name), mode)
}

func (f replayedFS) Stat(name string) (fs.FileInfo, error) { return f.FS.Stat(f.resolve(name)) }

func (f replayedFS) List(name string) ([]fs.DirEntry, error) { return f.FS.List(f.resolve(name)) }
