//go:build !linux && !darwin

package doctorcmd

import (
	"runtime"
)

func examineFileSystem(string) []Finding {
	return []Finding{warn("file system", "its type and free space are not checked on %s", runtime.GOOS)}
}
