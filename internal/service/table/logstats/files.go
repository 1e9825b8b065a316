package logstats

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
)

// The file of a page is named TABLE_PARTITION_BUCKET_PAGE and is not synced. One that is damaged or of another version
// counts as missing. It has:
//
//	uint64   xxhash of the rest
//	byte     version
//	uint64   the identity of the last batch
//	cells    the zones, as in package rowcodec
const (
	fileVersion    = 1
	fileHeaderSize = 17
	fileNameFormat = "%d_%d_%d_%d"
)

// identify returns the hash of a batch's header, which has its offset, commit time and checksum.
func identify(b arrowbatch.Batch) uint64 { return xxhash.Sum64(b[:arrowbatch.HeaderSize]) }

// hasIdentity reports whether a batch has an identity, or had it before it was compressed in the background.
func hasIdentity(b arrowbatch.Batch, identity uint64) bool {
	if identify(b) == identity {
		return true
	}
	raw, err := b.Recompress(arrowbatch.None)
	return err == nil && identify(raw) == identity
}

func (c *Cache) path(id pageID) string {
	return filepath.Join(c.o.Dir, fmt.Sprintf(fileNameFormat, id.bucket.Table, id.bucket.Partition, id.bucket.Bucket, id.number))
}

func parseName(name string) (id pageID, ok bool) {
	_, err := fmt.Sscanf(name+"\n", fileNameFormat+"\n", &id.bucket.Table, &id.bucket.Partition, &id.bucket.Bucket, &id.number)
	return id, err == nil
}

// load returns the saved page, or an empty one.
func (c *Cache) load(id pageID) *page {
	p := &page{id: id}
	if c.o.Dir == "" {
		return p
	}
	data, _ := os.ReadFile(c.path(id))
	if len(data) < fileHeaderSize || binary.LittleEndian.Uint64(data) != xxhash.Sum64(data[8:]) || data[8] != fileVersion {
		return p
	}
	p.lastBatch = binary.LittleEndian.Uint64(data[9:])
	for rest := data[fileHeaderSize:]; len(rest) > 0; {
		var zone []byte
		zone, rest = rowcodec.NextCell(rest)
		p.zones = append(p.zones, bytes.Clone(zone))
	}
	return p
}

func (c *Cache) save(p *page) {
	if c.o.Dir == "" {
		return
	}
	data := binary.LittleEndian.AppendUint64(append(make([]byte, 8), fileVersion), p.lastBatch)
	for _, zone := range p.zones {
		data = rowcodec.AppendCell(data, zone)
	}
	binary.LittleEndian.PutUint64(data, xxhash.Sum64(data[8:]))
	if err := cmp.Or(os.MkdirAll(c.o.Dir, 0o700), os.WriteFile(c.path(p.id), data, 0o600)); err != nil {
		c.o.Log.Debug("statistics of a log were not saved", "error", err)
	}
}

func (c *Cache) pagesInMemory() []*page {
	c.mu.Lock()
	defer c.mu.Unlock()
	pages := make([]*page, 0, c.pages.Len())
	for _, p := range c.pages.All() {
		pages = append(pages, p)
	}
	return pages
}

func (c *Cache) saveAll() {
	for _, p := range c.pagesInMemory() {
		if !p.unsaved {
			continue
		}
		c.save(p)
		c.mu.Lock()
		p.unsaved = false
		c.evictLocked()
		c.mu.Unlock()
	}
}

// trimmedZones returns how many zones of a page have deleted rows. Their bounds are values of rows, so they must go too.
func (c *Cache) trimmedZones(id pageID) int {
	start, exists := c.logs.Start(id.bucket)
	if !exists {
		return pageZones
	}
	return int(max(0, min(pageZones, (start+ZoneRows-1)/ZoneRows-id.number*pageZones)))
}

// sweep forgets the statistics of deleted rows, and deletes the oldest files beyond the limit.
func (c *Cache) sweep() {
	c.saveAll()
	for _, p := range c.pagesInMemory() {
		trimmed := c.trimmedZones(p.id)
		c.mu.Lock()
		if c.pages.Peek(p.id) == p && p.hasAny(trimmed) {
			c.pages.Remove(p.id)
		}
		c.mu.Unlock()
	}
	if c.o.Dir == "" {
		return
	}
	entries, err := os.ReadDir(c.o.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		c.o.Log.Warn("cannot list the statistics of logs", "error", err)
	}
	var files []fs.FileInfo
	for _, entry := range entries {
		if id, ours := parseName(entry.Name()); ours && c.sweepFile(id) {
			if info, err := entry.Info(); err == nil {
				files = append(files, info)
			}
		}
	}
	slices.SortFunc(files, func(a, b fs.FileInfo) int { return b.ModTime().Compare(a.ModTime()) })
	left := c.o.DiskBytes
	for _, info := range files {
		left -= max(info.Size(), 4096)
		if left < 0 {
			_ = os.Remove(filepath.Join(c.o.Dir, info.Name())) // the next sweep tries again
		}
	}
}

// hasAny reports whether one of the first zones is known.
func (p *page) hasAny(first int) bool {
	return slices.ContainsFunc(p.zones[:min(first, len(p.zones))], func(zone []byte) bool { return zone != nil })
}

// sweepFile removes trimmed zones from a saved page, and reports whether the file remains.
func (c *Cache) sweepFile(id pageID) bool {
	trimmed := c.trimmedZones(id)
	if trimmed == 0 {
		return true
	}
	p := c.load(id)
	if trimmed >= len(p.zones) {
		return os.Remove(c.path(id)) != nil
	}
	if p.hasAny(trimmed) {
		clear(p.zones[:trimmed])
		c.save(p)
	}
	return true
}
