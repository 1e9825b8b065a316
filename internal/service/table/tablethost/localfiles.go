package tablethost

import (
	"context"
	"os"
	"sync"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/engine/kvtablet"
)

// localFiles is the directory and the memory that the node's primary-key buckets share.
type localFiles struct {
	o          *Options
	kvCounters kvtablet.Counters

	mu sync.Mutex
	kv *kvtablet.Env // nil until the first of them opens
}

func (l *localFiles) env() (_ *kvtablet.Env, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.kv == nil {
		l.kv, err = kvtablet.NewEnv(l.o.KVDir, l.o.Memory, l.o.KVOpenFiles, &l.kvCounters, l.o.Log)
	}
	return l.kv, err
}

// close needs all buckets to be closed.
func (l *localFiles) close() error {
	if l.kv == nil {
		return nil
	}
	return l.kv.Close()
}

// removeUnusedFiles frees the local files of an earlier process if no primary-key bucket opens in this one.
func (l *localFiles) removeUnusedFiles(ctx context.Context) {
	if l.o.KVDir == "" || backoff.Sleep(ctx, kvtablet.KeepTime) != nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.kv != nil {
		return
	}
	if err := os.RemoveAll(l.o.KVDir); err != nil {
		l.o.Log.Warn("unused files of primary-key tables were not removed", "error", err)
	}
}

// eraseLocalFiles removes the files of the primary-key buckets that are not open here, as after a move or a restart.
func (l *localFiles) eraseLocalFiles() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.kv != nil:
		return l.kv.DiscardUnused()
	case l.o.KVDir != "":
		return os.RemoveAll(l.o.KVDir)
	}
	return nil
}
