//go:build !linux

package journal

import "github.com/tidemark-io/tidemark/vfs"

func withAIO(file vfs.File, _ string) vfs.File { return file }
