// Package ownership keeps a command that runs as root from leaving files which the server's own user cannot open.
package ownership

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
)

type trackerKey struct{}

// owner is the user and group of a file.
type owner struct{ user, group int }

// tracker has the directories that a command may write to, with the owner that the files in each should get.
type tracker map[string]owner

// Track returns the context of a command, and a function to call after it. That gives the files of root in the directories of
// [Note] to the owners of these. Unless the process runs as root, it does nothing.
func Track(ctx context.Context) (context.Context, func() error) {
	if os.Geteuid() != 0 {
		return ctx, func() error { return nil }
	}
	dirs := tracker{}
	return context.WithValue(ctx, trackerKey{}, dirs), func() error {
		var errs []error
		for dir, to := range dirs {
			if err := giveBack(dir, to); err != nil {
				errs = append(errs, fmt.Errorf("%s may hold files that only root can open; give them to user %d with chown: %w", dir, to.user, err))
			}
		}
		return errors.Join(errs...)
	}
}

// Note records that the command may write to a directory, and to others that the same user needs. The owner is the owner of the first
// of them that exists and is not root's. It is for the command's goroutine.
func Note(ctx context.Context, dirs ...string) {
	if ctx == nil { // a command that was not executed
		return
	}
	tracked, isRoot := ctx.Value(trackerKey{}).(tracker)
	if !isRoot {
		return
	}
	for _, dir := range dirs {
		info, err := os.Stat(dir)
		if err != nil {
			continue
		}
		if to, _ := ownerOf(info); to.user != 0 {
			for _, dir := range dirs {
				tracked[dir] = to
			}
			return
		}
	}
}

// giveBack follows no link, since the directory's owner could point one at any file of root.
func giveBack(dir string, to owner) error {
	root, err := os.OpenRoot(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }() // nothing was written
	return fs.WalkDir(root.FS(), ".", func(name string, entry fs.DirEntry, err error) error {
		if name == "lost+found" && entry.IsDir() {
			return fs.SkipDir
		}
		if err == nil {
			err = giveFile(root, name, to)
		}
		if errors.Is(err, fs.ErrNotExist) { // a running server has removed it
			return nil
		}
		return err
	})
}

func giveFile(root *os.Root, name string, to owner) error {
	info, err := root.Lstat(name)
	if err != nil {
		return err
	}
	current, links := ownerOf(info)
	if current.user != 0 || (links > 1 && !info.IsDir()) {
		return nil
	}
	return root.Lchown(name, to.user, to.group)
}
