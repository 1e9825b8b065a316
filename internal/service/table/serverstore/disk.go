package serverstore

import "github.com/tidemark-io/tidemark/internal/service/table/streamhost"

// SharesDisk reports whether the store takes its space from the data directory's file system. A store that is named must exist.
func SharesDisk(c streamhost.Config) bool {
	if c.Store == "" {
		return true
	}
	root, isLocal, _ := localPath(c) // a malformed one does not open
	if !isLocal {
		return false
	}
	store, storeErr := c.FS.Stat(root)
	data, dataErr := c.FS.Stat(c.DataDir)
	return storeErr == nil && dataErr == nil && isSameDevice(store, data)
}
