package kvtablet

import (
	"bytes"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// tailFraction is the part of a file that holds its Bloom filter and index, unless its rows are smaller than about 50 bytes.
const tailFraction = 32

// downloadFS lets Pebble use files that are still being downloaded. A read waits for its chunks, which it requests ahead of the others.
//
// Pebble gets no unchecked byte. It checks each block itself, and [file.TailCRC] covers the footer, which has no checksum. An error fails
// the tablet before Pebble sees it.
type downloadFS struct {
	vfs.FS
	download *download
}

func (fs downloadFS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	local, err := fs.FS.Open(name, options...)
	f := fs.download.byPath[name]
	if err != nil || f == nil || isClosed(f.verified) {
		return local, err
	}
	return pendingReader{File: local, download: fs.download, pending: f}, nil
}

// Remove leaves the removal of a pending file to the download, which is still writing it.
func (fs downloadFS) Remove(name string) error {
	if f := fs.download.byPath[name]; f != nil {
		f.mu.Lock()
		defer f.mu.Unlock()
		if !isClosed(f.verified) {
			f.removed = true
			return nil
		}
	}
	return fs.FS.Remove(name)
}

// pendingReader overrides the only method with which Pebble reads rows.
type pendingReader struct {
	vfs.File
	download *download
	pending  *pendingFile
}

func (r pendingReader) ReadAt(p []byte, offset int64) (int, error) {
	if err := r.download.awaitReadable(r.pending, offset, offset+int64(len(p))); err != nil {
		return 0, err
	}
	return r.File.ReadAt(p, offset)
}

// awaitReadable returns when Pebble may read a file from an offset to before another. Its error has failed the tablet.
func (d *download) awaitReadable(f *pendingFile, from, to int64) error {
	memory := d.o.Env.urgentReads
	switch {
	case isClosed(f.verified):
		return nil
	case f.isKept || f.TailCRC == 0:
		return d.failTablet(d.awaitFile(f, memory))
	}
	return d.failTablet(d.awaitChunks(f, from, to, memory))
}

// start runs the download in the background. It takes the database on its files.
func (d *download) start(db *pebble.DB) error {
	levels, err := db.SSTables()
	if err != nil {
		return err
	}
	for _, table := range slices.Concat(levels...) {
		if f := d.byPath[d.local.localPath(file{Name: table.BackingSSTNum.String() + ".sst"})]; f != nil {
			f.keys = fileRange{first: table.Smallest.UserKey, last: table.Largest.UserKey}
		}
	}
	d.running.Go(func() { _ = d.failTablet(d.run(d.o.Env.bulkReads)) })
	return nil
}

// prefetch requests the filters and indexes of the files that may have the entries at the given indices, whose keys ascend. Pebble
// would read them one after another.
func (d *download) prefetch(entries []entry, indices []int32) {
	for _, f := range d.files {
		if f.prefetched.Load() || isClosed(f.verified) {
			continue
		}
		at, _ := slices.BinarySearchFunc(indices, f.keys.first, func(i int32, key []byte) int { return bytes.Compare(entries[i].key, key) })
		if at == len(indices) || bytes.Compare(entries[indices[at]].key, f.keys.last) > 0 {
			continue
		}
		f.prefetched.Store(true)
		d.running.Go(func() { _ = d.awaitReadable(f, f.Size-f.Size/tailFraction, f.Size) })
	}
}
