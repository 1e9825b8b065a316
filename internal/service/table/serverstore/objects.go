package serverstore

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"strings"

	"github.com/tidemark-io/tidemark/internal/base/overlay"
	"github.com/tidemark-io/tidemark/internal/engine/stream"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/cloud"
	"github.com/tidemark-io/tidemark/objstore/dir"
	"github.com/tidemark-io/tidemark/vfs"
)

// ReadObjects opens the object store at a URL for tools that only read: a directory, as a path or file:// URL, or a
// bucket as package objstore/cloud describes. Writes to a directory's store stay in this process's memory; opening a
// bucket does not touch it. The caller closes the store.
func ReadObjects(ctx context.Context, storeURL string) (objstore.Store, error) {
	path, local, err := streamhost.LocalPath(storeURL)
	if err != nil {
		return nil, err
	}
	if !local {
		return openRemote(ctx, storeURL)
	}
	info, err := vfs.OS().Stat(path)
	if err != nil {
		return nil, fmt.Errorf("open object store: %w", err)
	}
	if !info.IsDir() {
		return nil, fmt.Errorf("open object store: %s is not a directory", path)
	}
	return dir.Open(overlay.New(vfs.OS()), path)
}

// WriteObjects opens the object store at a URL for reading and writing, for repair tools. A missing directory is created.
// The caller closes the store.
func WriteObjects(ctx context.Context, storeURL string) (objstore.Store, error) {
	name, local, err := streamhost.LocalPath(storeURL)
	if err != nil {
		return nil, err
	}
	if local {
		return dir.Open(vfs.OS(), name)
	}
	return openRemote(ctx, storeURL)
}

// openRemote opens a bucket for a tool, which would otherwise have to start again after one throttled or failed request.
func openRemote(ctx context.Context, storeURL string) (objstore.Store, error) {
	store, err := cloud.Open(ctx, storeURL, cloud.Options{})
	if err != nil {
		return nil, err
	}
	return stream.Retrying(store), nil
}

// ReadObject finds the object at a URL, and opens its store as [ReadObjects] does: a file, as a path or file:// URL, or
// s3://bucket/key. The caller closes the store.
func ReadObject(ctx context.Context, objectURL string) (store objstore.Store, key string, err error) {
	path, local, err := streamhost.LocalPath(objectURL)
	if err != nil {
		return nil, "", err
	}
	if local {
		path = filepath.Clean(path)
		store, err = ReadObjects(ctx, filepath.Dir(path))
		return store, filepath.Base(path), err
	}
	u, err := url.Parse(objectURL)
	if err != nil {
		return nil, "", errors.New("open object: malformed URL") // the error would repeat the URL, which may hold secrets
	}
	key, u.Path, u.RawPath = strings.TrimPrefix(u.Path, "/"), "", ""
	if key == "" {
		return nil, "", errors.New("open object: the URL names a bucket and no object in it")
	}
	store, err = ReadObjects(ctx, u.String())
	return store, key, err
}
