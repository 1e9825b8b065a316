package embedded

import (
	"bytes"
	"context"
	"fmt"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
)

const readerPoll = 5 * time.Millisecond

// EraseFreePages overwrites with zeros the pages that the file no longer uses, which still hold truncated entries and replaced
// snapshots. The zeros are on disk when it returns nil. It waits for a [Backend.CopyTo] that is running, and appends wait for it.
func (b *Backend) EraseFreePages(ctx context.Context) error {
	for {
		erased, err := b.eraseUnlessRead(ctx)
		if erased || err != nil {
			return err
		}
		if err := backoff.Sleep(ctx, readerPoll); err != nil {
			return err
		}
	}
}

// eraseUnlessRead does nothing while a transaction is open, which may be reading pages that have been freed since. One that begins
// later reads only pages in use.
func (b *Backend) eraseUnlessRead(ctx context.Context) (erased bool, err error) {
	b.writing.Lock()
	defer b.writing.Unlock()
	if err := b.usable(ctx); err != nil || b.db.Stats().OpenTxN > 0 {
		return false, err
	}
	if err := b.zeroUnusedPages(); err != nil {
		return false, fmt.Errorf("meta: erasing the free pages of %s: %w", b.path, err)
	}
	return true, nil
}

func (b *Backend) zeroUnusedPages() error {
	info, err := b.file.Stat()
	if err != nil {
		return err
	}
	m, err := readMetas(b.file, info.Size())
	if err != nil {
		return err
	}
	w := newWalker(b.file, m)
	v := verifier{path: b.path, meta: map[string][]byte{}, damaged: map[uint64]error{}}
	if err := v.read(w); err != nil {
		return err
	}
	size := int64(m.pageSize)
	page, zeros := make([]byte, size), make([]byte, size)
	for id := range info.Size() / size {
		if id < int64(len(w.seen)) && w.seen[id] {
			continue
		}
		if _, err := b.file.ReadAt(page, id*size); err != nil {
			return err
		}
		if bytes.Equal(page, zeros) {
			continue
		}
		if _, err := b.file.WriteAt(zeros, id*size); err != nil {
			return err
		}
	}
	return b.file.Sync()
}
