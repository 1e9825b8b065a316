package logstats

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/tidemark-io/tidemark/internal/meta"
)

// erasure is a call of [Cache.Erase], for the cache's goroutine.
type erasure struct {
	table meta.TableID
	done  chan error // buffered
}

// Erase forgets the statistics of a table and of all dropped buckets, on disk too. Minimums and maximums are values of rows.
func (c *Cache) Erase(ctx context.Context, table meta.TableID) error {
	request := erasure{table: table, done: make(chan error, 1)}
	select {
	case c.erasures <- request:
		return <-request.done
	case <-c.closing:
		return errors.New("the statistics are closed")
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (c *Cache) erase(table meta.TableID) error {
	unwanted := func(id pageID) bool {
		_, exists := c.logs.Start(id.bucket)
		return id.bucket.Table == table || !exists
	}
	c.offered.clear()
	for _, p := range c.pagesInMemory() {
		if !unwanted(p.id) {
			continue
		}
		c.mu.Lock()
		if c.pages.Peek(p.id) == p {
			c.pages.Remove(p.id)
		}
		c.mu.Unlock()
	}
	if c.o.Dir == "" {
		return nil
	}
	entries, err := os.ReadDir(c.o.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, entry := range entries {
		if id, ours := parseName(entry.Name()); ours && unwanted(id) {
			err = errors.Join(err, os.Remove(filepath.Join(c.o.Dir, entry.Name())))
		}
	}
	return err
}
