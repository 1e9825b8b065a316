package nodes

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"

	"github.com/tidemark-io/tidemark/internal/engine/partition/journal"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/vfs"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

// journalBytes is more than a scene writes to a journal.
const journalBytes = 32 << 10

func (h *history) dir() string { return path.Join(nodetest.DataDir, h.Name+"-0") }

func (h *history) epochFile() string { return path.Join(h.dir(), "leader-epoch-checkpoint") }

func (h *history) segments(disk *memfs.FS) []byte { return segmentsIn(disk, h.dir()) }

// segmentsIn returns the bytes of a directory's records. It leaves out the files that the node deletes meanwhile.
func segmentsIn(disk *memfs.FS, dir string) (data []byte) {
	entries, _ := disk.List(dir) // a node without the replica has no records
	for _, entry := range entries {
		if path.Ext(entry.Name()) == ".log" {
			segment, _ := vfs.ReadFile(disk, path.Join(dir, entry.Name()))
			data = append(data, segment...)
		}
	}
	return data
}

// filesBelow returns the paths of all files, sorted.
func filesBelow(disk vfs.FS, dir string) (files []string) {
	entries, _ := disk.List(dir) // a missing directory has none
	for _, entry := range entries {
		name := path.Join(dir, entry.Name())
		if entry.IsDir() {
			files = append(files, filesBelow(disk, name)...)
		} else {
			files = append(files, name)
		}
	}
	slices.Sort(files)
	return files
}

func isInAnyLog(disk *memfs.FS, r record) bool {
	entries, _ := disk.List(nodetest.DataDir) // an empty disk has no records
	return slices.ContainsFunc(entries, func(entry fs.DirEntry) bool {
		return bytes.Contains(segmentsIn(disk, path.Join(nodetest.DataDir, entry.Name())), []byte(r.value))
	})
}

// delayEpochStart raises the start of the first later epoch that has two records, and marks the file as not yet checked. It reports
// false if there is no such epoch, or the disk has lost power meanwhile.
func (h *history) delayEpochStart(disk *memfs.FS) bool {
	entries, _ := kafkalog.ReadEpochFile(disk, h.epochFile())
	records, _, _ := decodeRecords(h.segments(disk), nil)
	late := slices.IndexFunc(entries, func(e kafkalog.EpochEntry) bool {
		isSecond := func(r record) bool { return r.offset == e.Start+1 && r.epoch == e.Epoch }
		return e.Start > 0 && slices.ContainsFunc(records, isSecond)
	})
	if late < 0 {
		return false
	}
	entries[late].Start++
	text := fmt.Appendf(nil, "0\n%d\n", len(entries))
	for _, e := range entries {
		text = fmt.Appendf(text, "%d %d\n", e.Epoch, e.Start)
	}
	_ = disk.Remove(path.Join(h.dir(), "tidemark.epochs-checked.tmp")) // it is not synced, so it may be missing
	_ = disk.Remove(path.Join(h.dir(), "tidemark.synced.deleted"))     // as the earlier release does; a small log has none
	return vfs.WriteFileAtomic(disk, h.epochFile(), text) == nil
}

func readJournal(disk *memfs.FS) []byte {
	file, err := disk.Open(path.Join(nodetest.DataDir, journal.FileName), vfs.ReadOnly)
	if err != nil {
		return nil
	}
	defer func() { _ = file.Close() }()
	data := make([]byte, journalBytes)
	n, _ := file.ReadAt(data, 0) // it may be shorter
	return data[:n]
}

// mustBeOnDisk reports whether nothing but a fault can take a record from a replica's files.
func (h *history) mustBeOnDisk(r record) bool {
	mayBeCompacted := h.Kind == Compacted && r.offset < h.heldFrom && (r.key != r.value || h.transactions[r.value] != nil)
	return h.Kind != Tiered && !mayBeCompacted && r.offset >= h.mayBeDeleted
}

// checkCandidatesLocked checks that no power cut and no clean election could lose a record now. So a schedule need not contain them.
func (c *cluster) checkCandidatesLocked() {
	for _, m := range c.machines {
		var durable *memfs.FS
		for _, h := range c.histories {
			if len(h.fixed) == 0 || !m.isCandidateLocked(h) {
				continue
			}
			if durable == nil {
				durable = m.disk.CrashClean()
			}
			data := h.segments(durable)
			for _, r := range h.inOrder() {
				isMissing := h.mustBeOnDisk(r) && !bytes.Contains(data, []byte(r.value))
				if isMissing && !bytes.Contains(readJournal(durable), []byte(r.value)) {
					c.failLocked("node %d may be elected for %s, and has not synced %s, which was acknowledged or shown", m.id, h.Name, r)
				}
			}
		}
	}
}

// isCandidateLocked reports whether the metadata says that the machine has every committed record of a topic. A node with a new
// disk reports that before it registers, and is suspect until a leader has checked it.
func (m *machine) isCandidateLocked(h *history) bool {
	a := m.cluster.assignmentLocked(h.Name)
	b, _ := m.cluster.view.Broker(m.id)
	if m.wipedEpoch > 0 && (b.Epoch == m.wipedEpoch || slices.Contains(a.Suspect, m.id)) {
		return false
	}
	return slices.Contains(placement.Candidates(a), m.id)
}

func (c *cluster) disk(node int32) *memfs.FS {
	return locked(c, func() *memfs.FS { return c.machine(node).disk })
}

// stored returns the records in a replica's files, also those of aborted transactions.
func (c *cluster) stored(node int32, h *history) []record {
	records, _, _ := decodeRecords(h.segments(c.disk(node)), nil) // a write may be under way, and the callers try again
	return records
}

// checkFiles waits until the replicas have the same records, and in a compacted topic no longer the obsolete one.
func (c *cluster) checkFiles(h *history, replicas []int32, obsolete record) {
	start := locked(c, func() int64 { return h.mayBeDeleted })
	var problem string
	agree := func() bool {
		var first []record
		for i, node := range replicas {
			records := slices.DeleteFunc(c.stored(node, h), func(r record) bool { return r.offset < start || r.value == "" })
			if h.Kind == Compacted && slices.ContainsFunc(records, func(r record) bool { return r.value == obsolete.value }) {
				problem = fmt.Sprintf("node %d does not compact %s: it has %v", node, h.Name, records)
				return false
			}
			if i == 0 {
				first = records
			}
			if !slices.Equal(records, first) {
				problem = fmt.Sprintf("the replicas of %s differ: node %d has %v, and node %d has %v", h.Name, replicas[0], first, node, records)
				return false
			}
		}
		return true
	}
	if !c.retry(recoveryTime, agree) {
		c.failf("%s", problem)
	}
	for _, node := range replicas {
		c.checkEpochs(node, h)
	}
}

// checkEpochs compares a replica's file of leader epochs with the epochs in its records, or in those of the tier. The file may lack
// the newest epochs until a segment is sealed.
func (c *cluster) checkEpochs(node int32, h *history) {
	entries, err := kafkalog.ReadEpochFile(c.disk(node), h.epochFile())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		c.failf("the epochs of %s on node %d cannot be read: %v", h.Name, node, err)
		return
	}
	records := c.stored(node, h)
	c.mu.Lock()
	defer c.mu.Unlock()
	if h.Kind == Tiered {
		records = h.inOrder()
	}
	for _, r := range records {
		epoch := int32(-1)
		for _, e := range entries {
			if e.Start <= r.offset {
				epoch = e.Epoch
			}
		}
		isWritten := len(entries) > 0 && r.epoch <= entries[len(entries)-1].Epoch
		if isWritten && epoch != r.epoch && r.offset >= h.mayBeDeleted {
			c.failLocked("node %d has the epochs %v of %s, but %s is of epoch %d", node, entries, h.Name, r, r.epoch)
		}
	}
}
