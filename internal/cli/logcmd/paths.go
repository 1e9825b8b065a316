package logcmd

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/tidemark-io/tidemark/internal/cli/inspect"
	"github.com/tidemark-io/tidemark/internal/engine/logdir"
	"github.com/tidemark-io/tidemark/internal/node/offline"
	"github.com/tidemark-io/tidemark/vfs"
)

// isDeleted reports whether a directory belongs to a partition that is being deleted.
func isDeleted(dir string) bool {
	name, err := logdir.ParseDirName(filepath.Base(dir))
	return err == nil && name.Role == logdir.Delete
}

// dataDirOf resolves a path, and returns its data directory: the path itself, or the parent of a partition; empty if
// there is none. The lock is in the real directory, whatever name led there: "." has no parent by its name, and a link
// has another one.
func dataDirOf(path string) (real, dataDir string, err error) {
	named, err := filepath.Abs(path)
	if err != nil {
		return "", "", err
	}
	real, err = filepath.EvalSymlinks(named)
	if errors.Is(err, fs.ErrNotExist) {
		return "", "", noPartition(path)
	}
	if err != nil {
		return "", "", err
	}
	for _, dir := range []string{real, filepath.Dir(real)} {
		if offline.IsDataDir(dir) {
			return real, dir, nil
		}
	}
	if dir := filepath.Dir(named); offline.IsDataDir(dir) { // the checkpoints and the journal know a linked partition by its link
		return named, dir, nil
	}
	return real, "", nil
}

// partitionDirs returns the path itself if it is a partition's directory, or the partitions' directories in it, in the
// order of topics and partitions. Only a data directory may have none.
func partitionDirs(path string) ([]string, error) {
	entries, err := vfs.Entries(vfs.OS(), path)
	if info, bad := vfs.OS().Stat(path); err != nil && bad == nil && !info.IsDir() {
		return nil, fmt.Errorf("%s is a file; name the directory of its partition, %s", path, filepath.Dir(path))
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil, noPartition(path)
	}
	if err != nil {
		return nil, err
	}
	var dirs []string
	for _, e := range entries {
		if inspect.IsOfPartition(e) {
			return []string{path}, nil
		}
		if _, bad := logdir.ParseDirName(e.Name()); bad == nil && e.Type()&fs.ModeSymlink != 0 {
			return nil, fmt.Errorf("%s: %w", filepath.Join(path, e.Name()), vfs.ErrBrokenLink)
		}
		if !e.IsDir() {
			continue
		}
		below, err := vfs.Entries(vfs.OS(), filepath.Join(path, e.Name()))
		if err != nil {
			if _, bad := logdir.ParseDirName(e.Name()); bad != nil && errors.Is(err, fs.ErrPermission) {
				continue // somebody else's
			}
			return nil, err
		}
		if slices.ContainsFunc(below, inspect.IsOfPartition) {
			dirs = append(dirs, filepath.Join(path, e.Name()))
		}
	}
	if len(dirs) == 0 && !offline.IsDataDir(path) {
		return nil, fmt.Errorf("%s is neither the directory of a partition nor one that holds partitions", path)
	}
	slices.SortStableFunc(dirs, func(a, b string) int {
		x, _ := logdir.ParseDirName(filepath.Base(a))
		y, _ := logdir.ParseDirName(filepath.Base(b))
		return cmp.Or(cmp.Compare(x.Partition.Topic, y.Partition.Topic), cmp.Compare(x.Partition.Index, y.Partition.Index))
	})
	return dirs, nil
}

// noPartition is the error for a path that does not exist.
func noPartition(path string) error {
	return fmt.Errorf("%s does not exist; name the directory of a partition, or one that holds partitions", path)
}
