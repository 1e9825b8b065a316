package tablet

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/meta/storecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/dir"
	"github.com/tidemark-io/tidemark/tablet/internal/driver"
	"github.com/tidemark-io/tidemark/vfs"
)

// Tests of programs may use this package in several bubbles of package synctest.
func init() {
	arrowbatch.InitCodecs()
	storecatalog.InitCodec()
}

// engineConfig checks the arguments that [Open] and [OpenReader] share. The Store of the result is a URL or an absolute path.
func engineConfig(location string, given objstore.Store, memoryBytes int64) (c streamhost.Config, err error) {
	switch {
	case location == "" && given == nil:
		return c, invalid("a store needs a directory or a URL")
	case location != "" && given != nil:
		return c, invalid("the location must be empty if Objects is set")
	case isMistypedURL(location):
		return c, invalid("a URL needs two slashes after its scheme, and path.Join removes one")
	case memoryBytes != 0 && memoryBytes < minMemoryBytes:
		return c, invalid("MemoryBytes is %d, and must be 0 or at least %d", memoryBytes, minMemoryBytes)
	}
	c = streamhost.Config{Store: location, EngineMemory: engineBytes(memoryBytes), EnginePartBytes: partBytes(memoryBytes)}
	if given != nil {
		c.Store = given.String()
	}
	switch {
	case strings.Contains(c.Store, "://") || filepath.IsAbs(c.Store):
	case given != nil:
		c.Store = "custom://objects" // its requests may cost money, so it gets the defaults of a bucket
	default:
		c.Store, err = filepath.Abs(location)
	}
	return c, err
}

// isMistypedURL keeps rows that are meant for a bucket off the local disk. A directory that has such a name already still opens.
func isMistypedURL(location string) bool {
	scheme, rest, _ := strings.Cut(location, ":/")
	if !slices.Contains([]string{"s3", "gs", "azblob", "file"}, scheme) || rest == "" || rest[0] == '/' {
		return false
	}
	_, err := os.Stat(location)
	return err != nil
}

// openObjects opens the object store at a location, unless the caller has given one. Closing the result leaves that one open.
func openObjects(ctx context.Context, location string, given objstore.Store, isReadOnly bool, memoryBytes int64) (objstore.Store, error) {
	path, isLocal, err := streamhost.LocalPath(location)
	switch {
	case given != nil:
		return limitUploads(borrowed{given}, memoryBytes), nil
	case err != nil:
		return nil, err
	case isLocal && isReadOnly:
		return dir.OpenReadOnly(vfs.OS(), path), nil
	case isLocal:
		return dir.Open(vfs.OS(), path)
	case driver.OpenCloud == nil:
		return nil, invalid(`to use a URL, import _ "github.com/tidemark-io/tidemark/tablet/cloud", or tablet/s3 for S3 alone`)
	}
	objects, err := driver.OpenCloud(ctx, location, partBytes(memoryBytes))
	if err != nil {
		return nil, err
	}
	return limitUploads(objects, memoryBytes), nil
}

// borrowed is a store that somebody else closes.
type borrowed struct{ objstore.Store }

func (borrowed) Close() error { return nil }
