package offline

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/etcd"
	"github.com/tidemark-io/tidemark/internal/meta/metastore"
	"github.com/tidemark-io/tidemark/vfs"
)

// existing returns the log that is at the target, or nil. One that cannot be read completely is never replaced: the error then
// matches [fs.ErrExist].
func (s MetaSource) existing(ctx context.Context) (*meta.Inspection, error) {
	there, err := s.exists(ctx)
	if err != nil || !there {
		return nil, err
	}
	found, err := InspectMeta(ctx, s)
	if err != nil || len(found.Findings) > 0 {
		return nil, &fs.PathError{Op: "restore", Path: s.String(), Err: fs.ErrExist}
	}
	return found, nil
}

// stopTime is how long the liveness keys of stopped nodes may take to expire. A restored etcd gives them a new lease.
const stopTime = 20 * time.Second

// awaitStopped waits until no node holds a key in the log. The file of a data directory is protected by the directory's lock.
func (s MetaSource) awaitStopped(ctx context.Context) error {
	if s.URL == "" {
		return nil
	}
	b, err := s.open(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = b.Close() }() // it was only read
	for deadline := time.Now().Add(stopTime); time.Now().Before(deadline); {
		claims, err := b.Claims(ctx, "")
		if err != nil || len(claims) == 0 {
			return err
		}
		if err := backoff.Sleep(ctx, 200*time.Millisecond); err != nil {
			return err
		}
	}
	return fmt.Errorf("nodes are still running on %s: stop all of them first", s)
}

// replacedFile is where the backup of a log that a recovery replaces is kept.
func replacedFile(dataDir string, old *meta.Inspection) string {
	return path.Join(dataDir, fmt.Sprintf("replaced-%d.meta", old.State.Index()))
}

// remove deletes a log, after writing a backup of it to the data directory unless it is empty.
func (s MetaSource) remove(ctx context.Context, old *meta.Inspection) error {
	if old.State.Index() > 0 {
		backup, err := meta.Backup{ClusterID: old.ClusterID, TakenMs: time.Now().UnixMilli(), State: old.State}.Encode()
		if err != nil {
			return err
		}
		if err := writePrivate(replacedFile(s.DataDir, old), backup); err != nil {
			return err
		}
	}
	if s.URL == "" {
		return vfs.OS().Remove(s.file())
	}
	c, err := metastore.EtcdConfig(s.MetaStore)
	if err != nil {
		return err
	}
	return etcd.Remove(ctx, c, old.Head)
}

// writePrivate durably writes a file that only its owner can read.
func writePrivate(name string, data []byte) error {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	return errors.Join(err, f.Sync(), f.Close(), vfs.OS().SyncDir(path.Dir(name)))
}
