package config

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/tidemark-io/tidemark/internal/base/cmdline"
)

// checkAddress accepts HOST:PORT, where the host may be empty for all interfaces and the port 0 for any.
func checkAddress(text string) error {
	_, port, err := net.SplitHostPort(text)
	if err != nil {
		return errors.New("expected HOST:PORT, such as 127.0.0.1:9092")
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || port != strconv.FormatUint(n, 10) {
		return fmt.Errorf("port %q is not a number from 0 to 65535", port)
	}
	return nil
}

// hideInURL replaces the secrets that a URL may carry: the password, and query parameters that sound like one.
func hideInURL(text string) string {
	u, err := url.Parse(text)
	if err != nil {
		return hidden
	}
	if _, has := u.User.Password(); has {
		u.User = url.UserPassword(u.User.Username(), hidden)
	}
	query := u.Query()
	for name := range query {
		if soundsSecret(name) || strings.Contains(query.Get(name), "@") { // an endpoint may have a password
			query.Set(name, hidden)
		}
	}
	if len(query) > 0 {
		u.RawQuery = query.Encode()
	}
	return u.String()
}

func soundsSecret(name string) bool {
	name = strings.ToLower(name)
	return slices.ContainsFunc([]string{"secret", "password", "token", "key", "credential", "sig"},
		func(word string) bool { return strings.Contains(name, word) })
}

// hidden stands for a secret.
const hidden = "hidden"

// expandHome replaces a leading ~ of a path, which no shell does in a file, a variable or --flag=value. A path that exists as
// it is written is kept, since it may hold data.
func expandHome(path string, environ []string) (string, error) {
	if _, err := os.Lstat(path); err == nil || !strings.HasPrefix(path, "~") {
		return path, nil
	}
	home := cmp.Or(getenv(environ, "HOME"), getenv(environ, "USERPROFILE"))
	if home == "" || len(path) > 1 && !os.IsPathSeparator(path[1]) {
		return "", errors.New("expected a full path: only ~/ is expanded, and only if HOME is set")
	}
	return filepath.Join(home, path[1:]), nil
}

// itemsIn returns a function that splits a list. Where its quotes are unbalanced, they count as ordinary characters.
func itemsIn(syntax cmdline.Syntax) func(string) []string {
	return func(text string) []string {
		items, err := syntax.Split(text)
		if err != nil {
			return splitList(text, ",")
		}
		return items
	}
}

func splitList(text, separator string) (items []string) {
	for item := range strings.SplitSeq(text, separator) {
		item = strings.TrimSpace(item)
		if item != "" {
			items = append(items, item)
		}
	}
	return items
}
