package laketable

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/objstore"
)

// Sweeper deletes the files of expired snapshots and of failed rounds. The zero value is ready for one table. It is not
// safe for concurrent use.
//
// A file is deleted when two listings at least [Policy.Grace] apart found it unreferenced, which leaves readers of an
// expired snapshot time to finish. A new sweeper starts the wait again, and finds whatever an earlier one left.
type Sweeper struct {
	listed  time.Time
	version int64           // of the table at that time
	marked  map[string]bool // by name
}

// Sweep does what is due, given a version that has been committed. It returns the number of files deleted.
func (s *Sweeper) Sweep(ctx context.Context, t *Table, policy Policy) (deleted int, err error) {
	policy = policy.withDefaults()
	now := policy.Now()
	if t.pointer == "" || now.Sub(s.listed) < policy.Grace || t.version == s.version && len(s.marked) == 0 {
		return 0, nil
	}
	garbage, err := t.garbage(ctx)
	if err != nil {
		return 0, err
	}
	marked := map[string]bool{}
	var due []string
	for _, name := range garbage {
		if s.marked[name] {
			due = append(due, name)
		} else {
			marked[name] = true
		}
	}
	if err := deleteFiles(ctx, t.storage, due); err != nil {
		return 0, err
	}
	s.listed, s.version, s.marked = now, t.version, marked
	return len(due), nil
}

// garbage lists the files that no kept snapshot references, and no later one can. It works from the oldest snapshot alone:
// a file that was written before the second oldest is either in the oldest or in none.
func (t *Table) garbage(ctx context.Context) (names []string, err error) {
	m := t.metadata
	manifests, err := t.readManifests(ctx, m.Snapshots[0])
	if err != nil {
		return nil, err
	}
	referenced := map[string]bool{t.pointer: true, nameOf(m.Snapshots[0].ManifestList): true}
	for _, earlier := range m.MetadataLog {
		referenced[nameOf(earlier.File)] = true
	}
	for _, manifest := range manifests {
		referenced[manifest.name] = true
		for _, e := range manifest.entries {
			referenced[e.Name] = true
		}
	}
	settled := t.version
	if len(m.Snapshots) > 1 {
		settled = m.Snapshots[1].SequenceNumber - 1
	}
	err = listFiles(ctx, t.storage, "", func(name string, version int64) {
		unused := version <= settled || version <= t.version && strings.HasSuffix(name, metadataSuffix)
		skipped := slices.ContainsFunc(m.skipped, func(r [2]int64) bool { return r[0] <= version && version <= r[1] })
		if unused && !skipped && !referenced[name] {
			names = append(names, name)
		}
	})
	return names, err
}

// Destroy deletes a table's files. It leaves any object whose name this package does not give.
func Destroy(ctx context.Context, storage Storage) error {
	var names []string
	if err := listFiles(ctx, storage, "", func(name string, _ int64) { names = append(names, name) }); err != nil {
		return err
	}
	return deleteFiles(ctx, storage, names)
}

// listFiles visits the files in a folder of a table whose names this package gives.
func listFiles(ctx context.Context, storage Storage, folder string, visit func(name string, version int64)) error {
	request := objstore.ListRequest{Prefix: storage.key(folder)}
	for {
		page, err := storage.Store.List(ctx, request)
		if err != nil {
			return err
		}
		for _, object := range page.Objects {
			name := strings.TrimPrefix(object.Key, storage.key(""))
			if version, ours := writtenFor(name); ours {
				visit(name, version)
			}
		}
		if page.Next == "" {
			return nil
		}
		request.Token = page.Next
	}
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
