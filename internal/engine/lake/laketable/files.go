package laketable

import (
	"context"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/objstore"
)

// Destroy deletes a table's files. It leaves any object whose name neither this package nor an engine gives.
func Destroy(ctx context.Context, storage Storage) error {
	var names []string
	if err := listFiles(ctx, storage, "", func(f storedFile) { names = append(names, f.name) }); err != nil {
		return err
	}
	return deleteFiles(ctx, storage, names)
}

// enginePattern matches the files that engines write for a commit, which the catalog then refuses. All have a UUID in their names.
var enginePattern = regexp.MustCompile(`^(?:data|metadata)/.*[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}[^/]*\.(?:parquet|orc|avro|puffin|stats)$`)

// storedFile is an object whose name this package or an engine gives.
type storedFile struct {
	name                  string
	version               int64 // that it was written for
	size                  int64
	modified              time.Time
	quarantined, ofEngine bool
}

func parseStored(name string, size int64) (f storedFile, known bool) {
	f = storedFile{name: name, size: size}
	if enginePattern.MatchString(name) {
		f.ofEngine = true
		return f, true
	}
	base, quarantined := strings.CutPrefix(name, quarantineFolder)
	if quarantined {
		f.quarantined = true
		name = "data/" + base
	}
	f.version, known = writtenFor(name)
	return f, known
}

// listFiles visits the files in a folder of a table whose names this package or an engine gives.
func listFiles(ctx context.Context, storage Storage, folder string, visit func(storedFile)) error {
	for object, err := range objstore.Objects(ctx, storage.Store.List, storage.key(folder)) {
		if err != nil {
			return err
		}
		if f, known := parseStored(strings.TrimPrefix(object.Key, storage.key("")), object.Size); known {
			f.modified = object.Modified
			visit(f)
		}
	}
	return nil
}

func deleteFiles(ctx context.Context, storage Storage, names []string) error {
	for some := range slices.Chunk(names, objstore.MaxPage) {
		keys := make([]string, len(some))
		for i, name := range some {
			keys[i] = storage.key(name)
		}
		if err := storage.Store.Delete(ctx, keys...); err != nil {
			return err
		}
	}
	return nil
}
