package serverstore

import (
	"cmp"
	"errors"
	"net/url"
	"path"
	"path/filepath"
	"strings"

	"gocloud.dev/blob/azureblob"

	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
)

// Location returns the URI by which other programs find an object once its key is appended. It ends with a slash. Like
// Iceberg's locations, it is not percent-encoded.
func Location(c streamhost.Config) (string, error) {
	name, local, err := localPath(c)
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
	root := u.Scheme + "://" + u.Host
	if u.Scheme == "azblob" {
		root = azureRoot(u)
	}
	return root + strings.TrimSuffix(path.Join("/", u.Path), "/") + "/", nil
}

// azureRoot names a container as Hadoop's ABFS driver does, which is the form that Iceberg's libraries know. The account and
// the domain come from where the store takes them.
func azureRoot(store *url.URL) string {
	defaults := azureblob.NewDefaultServiceURLOptions()
	account := cmp.Or(store.Query().Get("storage_account"), defaults.AccountName)
	suffix, isCloud := strings.CutPrefix(strings.ToLower(cmp.Or(store.Query().Get("domain"), defaults.StorageDomain)), "blob.")
	if !isCloud { // the default, or an emulator, whose address an engine is told by a setting
		suffix = "core.windows.net"
	}
	return "abfss://" + store.Host + "@" + account + ".dfs." + suffix
}
