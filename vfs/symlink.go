package vfs

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
)

// LinkResolver is an [FS] that has symbolic links.
type LinkResolver interface {
	// ResolveLink returns the path, free of links, that a symbolic link leads to, or "" if name is missing or no link. The error matches
	// [fs.ErrNotExist] if the link leads nowhere.
	ResolveLink(name string) (string, error)
}

// ErrBrokenLink says that a symbolic link leads nowhere. It does not match [fs.ErrNotExist]: the target may be on a disk that is not
// mounted yet.
var ErrBrokenLink = errors.New("the target of the symbolic link is missing: mount its disk, or remove the link")

// LinkTarget returns the path that a symbolic link leads to, or "" if name is missing or no link. The error may match [ErrBrokenLink].
func LinkTarget(fsys FS, name string) (string, error) {
	resolver, hasLinks := fsys.(LinkResolver)
	if !hasLinks {
		return "", nil
	}
	target, err := resolver.ResolveLink(name)
	if errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("%s: %w", name, ErrBrokenLink)
	}
	return filepath.ToSlash(target), err
}
