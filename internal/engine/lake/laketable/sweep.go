package laketable

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"
)

// Sweeper deletes the files of expired snapshots, of failed rounds and of engines' refused commits. The zero value is ready for one
// table. It is not safe for concurrent use.
//
// A file is deleted when two listings at least [Policy.Grace] apart found it unreferenced, which leaves readers of an
// expired snapshot time to finish. A new sweeper starts the wait again, and finds whatever an earlier one left.
type Sweeper struct {
	// KeepCutOff spares all files of the versions that a restore has cut off, because the logs may have lost their rows.
	KeepCutOff bool
	// Held has the versions that are being read. Their files are spared for up to a day.
	Held []int64

	listed  time.Time
	version int64           // of the table at that time
	marked  map[string]mark // by name
	waiting bool            // for the retention of thinned snapshots to end, or for the files of engines to age
	// unreadable is the error of a snapshot that the last listing could not be compared with.
	unreadable error
	// clean has, by the id of a snapshot, a checksum of the files that it is the first to have. While a listing matches that,
	// the snapshot's manifests need not be read again.
	clean map[int64]uint64
}

// maxHold bounds how long a reader can delay a deletion.
const maxHold = 24 * time.Hour

// engineFileAge is how long the files of an engine stay. Someone who has committed them through another catalog has that long to notice
// that the table lacks their rows.
const engineFileAge = 7 * 24 * time.Hour

// maxConsecutive bounds how many snapshots that follow their parent one sweep reads. A history may have thousands, no round runs
// meanwhile, and their only garbage comes from failed rounds.
const maxConsecutive = 64

// mark says when a file was first found unreferenced. No version from that one on has it.
type mark struct {
	version int64
	time    time.Time
}

// isHeld reports whether a version that is being read may have a file.
func (s *Sweeper) isHeld(name string, m mark, now time.Time) bool {
	first, _ := writtenFor(name)
	mayHave := func(version int64) bool { return first <= version && version < m.version }
	return now.Sub(m.time) < maxHold && slices.ContainsFunc(s.Held, mayHave)
}

// Next returns when [Sweeper.Sweep] next has work for a version, and false if it has none.
func (s *Sweeper) Next(t *Table, policy Policy) (due time.Time, hasWork bool) {
	unchanged := t.version == s.version && len(s.marked) == 0 && !s.waiting
	return s.listed.Add(policy.withDefaults().Grace), t.pointer != "" && !unchanged
}

// Sweep does what is due, given a version that has been committed. It returns the number of files deleted. A snapshot that
// cannot be read is an error, which keeps only the files that it may be the first to have.
func (s *Sweeper) Sweep(ctx context.Context, t *Table, policy Policy) (deleted int, err error) {
	policy = policy.withDefaults()
	now := policy.Now()
	if due, hasWork := s.Next(t, policy); !hasWork || now.Before(due) || policy.IsExpiryPaused() {
		return 0, s.unreadable
	}
	garbage, unreadable, err := s.garbage(ctx, t, now, now.Add(-policy.SnapshotRetention))
	if err != nil {
		return 0, err
	}
	marked := map[string]mark{}
	var due []string
	for _, name := range garbage {
		switch m, found := s.marked[name]; {
		case !found:
			marked[name] = mark{version: t.version, time: now}
		case s.isHeld(name, m, now):
			marked[name] = m
		default:
			due = append(due, name)
		}
	}
	if err := deleteFiles(ctx, t.storage, due); err != nil {
		return 0, err
	}
	s.listed = now
	s.version = t.version
	s.marked = marked
	s.unreadable = unreadable
	return len(due), unreadable
}

// garbage lists the files that no kept snapshot references, and no later one can. A file is in consecutive snapshots from the
// version that it was written for, so it is either in the first kept snapshot from that version on, or in none.
//
// The files before a snapshot that is newer than retainedSince are left: a query may still be reading a thinned snapshot.
func (s *Sweeper) garbage(ctx context.Context, t *Table, now, retainedSince time.Time) (garbage []string, unreadable, err error) {
	snapshots := t.metadata.Snapshots
	waiting := false
	bySnapshot, garbage, err := t.listBySnapshot(ctx, func(f storedFile) bool {
		if f.ofEngine && now.Sub(f.modified) < engineFileAge {
			waiting = true
			return true
		}
		return f.quarantined || t.sparesCutOff(f, s.KeepCutOff)
	})
	if err != nil {
		return nil, nil, err
	}
	clean := map[int64]uint64{}
	consecutive := 0
	for i, first := range snapshots {
		if i > 0 && first.TimestampMs > retainedSince.UnixMilli() {
			waiting = waiting || !first.follows(snapshots[i-1])
			continue
		}
		used := bySnapshot[i]
		if checksum(used) != s.clean[first.ID] {
			if i > 0 && first.follows(snapshots[i-1]) {
				consecutive++
				if consecutive > maxConsecutive {
					waiting = true
					continue
				}
			}
			var unused []string
			used, unused, err = t.splitByUse(ctx, first, used)
			if IsStoreFailure(err) {
				return nil, nil, err
			}
			if err != nil {
				unreadable = err
				waiting = true
				continue
			}
			garbage = append(garbage, unused...)
		}
		clean[first.ID] = checksum(used)
	}
	s.clean = clean
	s.waiting = waiting
	return garbage, unreadable, nil
}

// sparesCutOff reports whether a file is of a version that a restore has cut off, and has to stay. The logs normally still have
// its rows, and it goes once the table has got them again.
func (t *Table) sparesCutOff(f storedFile, keepAll bool) bool {
	if !slices.ContainsFunc(t.metadata.skipped, func(r [2]int64) bool { return r[0] <= f.version && f.version <= r[1] }) {
		return false
	}
	name, err := parseFileName(f.name)
	offset, known := t.metadata.offsets[name.bucket]
	return keepAll || (err == nil && !name.isDeletes && known && name.offset >= offset)
}

// DeleteUnused deletes at once every file that a version without earlier snapshots does not reference, also those of the quarantine and
// of engines, and returns their number. The version has been committed, and no round is running. Readers of earlier versions fail.
func (t *Table) DeleteUnused(ctx context.Context) (deleted int, err error) {
	bySnapshot, garbage, err := t.listBySnapshot(ctx, func(storedFile) bool { return false })
	if err != nil {
		return 0, err
	}
	_, unused, err := t.splitByUse(ctx, t.metadata.Snapshots[0], bySnapshot[0])
	if err != nil {
		return 0, err
	}
	garbage = append(garbage, unused...)
	return len(garbage), deleteFiles(ctx, t.storage, garbage)
}

// listBySnapshot lists the files that each kept snapshot would be the first to have, and those that are unused whatever the
// snapshots have. It leaves out the files of later versions, and those that are spared.
func (t *Table) listBySnapshot(ctx context.Context, spared func(storedFile) bool) (bySnapshot [][]string, unused []string, err error) {
	m := t.metadata
	logged := map[string]bool{t.pointer: true}
	for _, earlier := range m.MetadataLog {
		logged[nameOf(earlier.File)] = true
	}
	bySnapshot = make([][]string, len(m.Snapshots))
	err = listFiles(ctx, t.storage, "", func(f storedFile) {
		first, _ := slices.BinarySearchFunc(m.Snapshots, f.version, func(s snapshot, v int64) int { return cmp.Compare(s.SequenceNumber, v) })
		switch {
		case f.version > t.version || logged[f.name] || spared(f):
		case f.ofEngine || first == len(m.Snapshots) || strings.HasSuffix(f.name, metadataSuffix):
			unused = append(unused, f.name)
		default:
			bySnapshot[first] = append(bySnapshot[first], f.name)
		}
	})
	return bySnapshot, unused, err
}

// splitByUse tells which of some files a snapshot references.
func (t *Table) splitByUse(ctx context.Context, s snapshot, names []string) (used, unused []string, err error) {
	manifests, err := t.readManifests(ctx, s)
	if err != nil {
		return nil, nil, err
	}
	referenced := map[string]bool{nameOf(s.ManifestList): true}
	for _, manifest := range manifests {
		referenced[manifest.name] = true
		for _, e := range manifest.entries {
			referenced[e.name] = true
		}
	}
	for _, name := range names {
		if referenced[name] {
			used = append(used, name)
		} else {
			unused = append(unused, name)
		}
	}
	return used, unused, nil
}

// checksum does not depend on the order of the names.
func checksum(names []string) (sum uint64) {
	for _, name := range names {
		sum += xxhash.Sum64String(name)
	}
	return sum
}
