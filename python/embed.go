// Package python embeds the Python package for the server's SQL workers. It is here, and not under internal/, because Go embeds
// only files below a package's directory.
package python

import "embed"

// Files has the modules, in src/tidemark.
//
//go:embed src/tidemark/*.py src/tidemark/*/*.py src/tidemark/*/*/*.py
var Files embed.FS
