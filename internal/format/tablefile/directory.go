package tablefile

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// Path names a file to open.
type Path struct {
	Name string
	// Depth is the number of folders between the directory that the user named and the file.
	Depth int
}

// dataName matches the files of a data set. Hive gives them no extension.
var dataName = regexp.MustCompile(`(?i)^[^.]*$|\.(csv|tsv|tab|txt|jsonl?|ndjson|parq(uet)?|pq|arrows?|ipc|feather|xls[xm]?|ods|orc|avro|gz|zstd?|bz2|xz|zip|snappy|lz4|deflate)$`)

// List returns a path itself, or the data files in and below a directory, ordered by name. It leaves out hidden and empty files
// and markers such as _SUCCESS, and tells note of any other file that it leaves out.
func List(path string, note func(string)) ([]Path, error) {
	if info, err := os.Stat(path); err != nil || !info.IsDir() {
		return []Path{{Name: path}}, err
	}
	paths, err := listDirectory(path, 0, note)
	if err == nil && len(paths) == 0 {
		err = fmt.Errorf("%s: the directory has no data files", path)
	}
	return paths, err
}

func listDirectory(dir string, depth int, note func(string)) (paths []Path, _ error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	for _, entry := range entries {
		name, path := entry.Name(), filepath.Join(dir, entry.Name())
		if format := lakeFormat(name); format != "" {
			return nil, fmt.Errorf("%s belongs to %s table, whose files can hold deleted rows; export its current rows first", path, format)
		}
		if strings.HasPrefix(name, ".") || strings.HasPrefix(name, "~$") || (strings.HasPrefix(name, "_") && !strings.Contains(name, "=")) {
			continue
		}
		info, err := os.Stat(path) // a loop of links ends in an error here
		switch upper := strings.ToUpper(name); {
		case err != nil:
			return nil, err
		case info.IsDir():
			below, err := listDirectory(path, depth+1, note)
			if err != nil {
				return nil, err
			}
			paths = append(paths, below...)
		case info.Size() == 0:
		case !info.Mode().IsRegular() || !dataName.MatchString(name) || strings.HasPrefix(upper, "README") || strings.HasPrefix(upper, "LICENSE"):
			note(path + " is skipped: it is not named like a data file")
		default:
			paths = append(paths, Path{path, depth})
		}
	}
	return paths, nil
}

func lakeFormat(name string) string {
	switch {
	case name == "_delta_log":
		return "a Delta Lake"
	case name == ".hoodie":
		return "a Hudi"
	case strings.HasSuffix(name, ".metadata.json"):
		return "an Iceberg"
	}
	return ""
}

// reopeningFile is a regular file that can be closed between its passes, so that a data set needs few descriptors.
type reopeningFile struct {
	path string
	info os.FileInfo
	file *os.File // nil while closed
}

func (r *reopeningFile) ReadAt(p []byte, at int64) (int, error) {
	if r.file == nil {
		f, err := os.Open(r.path)
		if err != nil {
			return 0, err
		}
		if info, err := f.Stat(); err != nil || !os.SameFile(info, r.info) || info.Size() < r.info.Size() {
			return 0, errors.Join(errors.New("the file was replaced after it was examined"), err, f.Close())
		}
		r.file = f
	}
	return r.file.ReadAt(p, at)
}

func (r *reopeningFile) release() error {
	if r == nil || r.file == nil {
		return nil
	}
	f := r.file
	r.file = nil
	return f.Close()
}
