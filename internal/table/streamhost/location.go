package streamhost

import (
	"cmp"
	"errors"
	"net/url"
	"path"
	"path/filepath"
	"strings"

	"github.com/tidemark-io/tidemark/internal/datadir"
)

// Location returns the URI by which other programs find an object once its key is appended. It ends with a slash. Like
// Iceberg's locations, it is not percent-encoded.
func (c Config) Location() (string, error) {
	name, local, err := localPath(cmp.Or(c.Store, path.Join(c.DataDir, datadir.ObjectsDir)))
	if err != nil {
		return "", err
	}
	if local {
		absolute, err := filepath.Abs(name)
		return "file://" + path.Join("/", filepath.ToSlash(absolute)) + "/", err
	}
	u, err := url.Parse(c.Store)
	if err != nil {
		return "", errors.New("malformed URL of the object store") // the error would repeat the URL, which may hold secrets
	}
	return u.Scheme + "://" + strings.TrimSuffix(path.Join(u.Host, u.Path), "/") + "/", nil
}
