package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"
	"sync"
	"syscall"

	"github.com/tidemark-io/tidemark/internal/base/quarantine"
	"github.com/tidemark-io/tidemark/internal/engine/logdir"
	"github.com/tidemark-io/tidemark/internal/meta"
)

// A start continues although files are damaged. What can be rebuilt is rebuilt: the damaged file is kept aside first and
// reported by the log, a metric and, until the next start, the readiness report. A partition whose records or log start
// are damaged is not served, and its clients are told what an operator can do. Ownership of data is never guessed: a
// damaged metadata.db, and files of a newer version, keep the server from starting.

// Limits of what starts keep aside of the data directory's own files, and of each partition's metadata: beyond either the
// oldest goes.
const (
	keptSets  = 64
	keptBytes = 64 << 20
)

// setAside is what was kept aside since the start.
type setAside struct {
	mu    sync.Mutex
	files []string // by their names in the data directory
}

func (a *setAside) add(file string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.files = append(a.files, file)
}

// namedAside is how many files or partitions a warning names.
const namedAside = 5

// warnings describes the kept files for the readiness report.
func (a *setAside) warnings() []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.files) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("damaged files were kept in the quarantine and rebuilt (%d): %s", len(a.files), SomeOf(a.files))}
}

// SomeOf joins the first few names.
func SomeOf(names []string) string {
	if more := len(names) - namedAside; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:namedAside], ", "), more)
	}
	return strings.Join(names, ", ")
}

// keep keeps a file aside, of the data directory or of a partition, before another takes its place. An unreadable one is
// moved, which leaves its place empty.
func (d *Dir) keep(dir, name string, reason error) error {
	place := quarantine.Beside(d.FS, dir)
	if dir != d.Path {
		place = quarantine.In(d.FS, dir)
	}
	set, err := place.Begin(d.now(), quarantine.ByStart)
	if err != nil {
		return err
	}
	if isUnreadable(reason) {
		err = set.Move(name, nil, reason.Error())
	} else {
		err = set.Copy(name, reason.Error())
	}
	if err == nil {
		err = set.Commit()
	}
	if err == nil {
		err = place.Prune(keptSets, keptBytes)
	}
	if err != nil {
		return fmt.Errorf("%s is damaged (%w) and cannot be kept aside: %w", path.Join(dir, name), reason, err)
	}
	d.log.Error("a damaged file was kept aside and rebuilt", "file", path.Join(dir, name), "kept", set.Paths()[0], "reason", reason)
	if d.kept != nil {
		d.kept()
	}
	d.NoteQuarantined(path.Join(dir, name))
	return nil
}

// isUnreadable reports whether a file exists but cannot be read.
func isUnreadable(err error) bool {
	return errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EIO)
}

// isSpoilt reports whether an error of package logdir says that a file is unusable for any reason but being newer.
func isSpoilt(err error) bool {
	var damaged *logdir.FormatError
	return errors.As(err, &damaged) || isUnreadable(err)
}

// keepIdentity moves an unusable meta.properties aside.
func (d *Dir) keepIdentity(reason error) error {
	const name = "meta.properties"
	if err := d.keep(d.Path, name, reason); err != nil || isUnreadable(reason) {
		return err
	}
	if err := d.FS.Remove(path.Join(d.Path, name)); err != nil {
		return err
	}
	return d.Root.SyncNames()
}

// loadCheckpoint reads a checkpoint file. It only speeds up starts, so a damaged one is kept aside and rebuilt. One that
// a newer version wrote is refused.
func (d *Dir) loadCheckpoint(offsets *logdir.Offsets) (map[logdir.Partition]int64, error) {
	entries, err := offsets.Load()
	if !isSpoilt(err) {
		return entries, err
	}
	if err := d.keep(d.Path, path.Base(offsets.File()), err); err != nil {
		return nil, err
	}
	if err := offsets.Discard(); err != nil {
		return nil, err
	}
	return offsets.Load()
}

// Heals returns the topic of a directory whose partition.metadata is damaged, if the metadata log has a partition of the
// directory's name: only that partition's directory ever has that name.
func (d *Dir) Heals(view *meta.State, found FoundDir) (meta.TopicID, bool) {
	p := found.Name.Partition
	topic, known := view.Topic(p.Topic)
	var damaged *logdir.FormatError
	if !known || p.Index >= topic.Partitions() || !errors.As(found.Err, &damaged) {
		return meta.TopicID{}, false
	}
	return topic.ID, true
}

// healMetadata rewrites the partition.metadata of a directory whose topic [Dir.Heals] can determine.
func (d *Dir) healMetadata(view *meta.State, found *FoundDir) error {
	id, heals := d.Heals(view, *found)
	if !heals {
		return nil
	}
	p := found.Name.Partition
	dir := d.Root.PartitionPath(p)
	if err := d.keep(dir, logdir.MetadataFile, found.Err); err != nil {
		return err
	}
	if err := logdir.WriteMetadata(d.FS, dir, logdir.UUID(id)); err != nil {
		return err
	}
	found.Topic, found.Err = id, nil
	return nil
}

// NoteQuarantined adds a file that was kept aside to [Dir.Warnings].
func (d *Dir) NoteQuarantined(file string) { d.aside.add(strings.TrimPrefix(file, d.Root.Path()+"/")) }

// Warnings describes the files that were kept aside since the start.
func (d *Dir) Warnings() []string { return d.aside.warnings() }
