package streamhost

import (
	"fmt"
	"net/url"
	"path/filepath"
	"strings"

	"github.com/tidemark-io/tidemark/internal/base/secrets"
)

// PublicURL returns a URL that finds a store from anywhere on the machine, without parameters that may be secret. It is empty
// for no store, or a malformed URL.
func PublicURL(storeURL string) string {
	name, local, err := LocalPath(storeURL)
	if storeURL == "" || err != nil {
		return ""
	}
	if local {
		absolute, _ := filepath.Abs(name) // empty on failure
		return absolute
	}
	u, err := url.Parse(storeURL)
	if err != nil {
		return ""
	}
	public := url.Values{}
	for _, name := range []string{"region", "endpoint", "profile", "use_path_style", "storage_account", "domain", "protocol"} {
		if value := u.Query().Get(name); value != "" && !strings.ContainsAny(value, "@?") {
			public.Set(name, value)
		}
	}
	return (&url.URL{Scheme: u.Scheme, Host: u.Host, Path: u.Path, RawQuery: public.Encode()}).String()
}

// LocalPath reports whether a URL is on this machine, and its path.
func LocalPath(storeURL string) (path string, local bool, err error) {
	scheme, rest, hasScheme := strings.Cut(storeURL, "://")
	switch {
	case !hasScheme:
		return storeURL, true, nil
	case scheme != "file":
		return "", false, secrets.CheckStoreURL(storeURL)
	case !strings.HasPrefix(rest, "/"):
		return "", false, fmt.Errorf("open object store %s: a file URL has three slashes before its path", storeURL)
	}
	return rest, true, nil
}

// IsDirectoryBucket reports whether a URL names a directory bucket of S3, whose listings have no order.
func IsDirectoryBucket(storeURL string) bool {
	u, err := url.Parse(storeURL)
	return err == nil && u.Scheme == "s3" && strings.HasSuffix(u.Host, "--x-s3")
}
