package memfs

import (
	"io/fs"
	"path"
	"strings"
	"syscall"
	"time"
)

// IgnoreCase makes names that differ only in case one name, which keeps the spelling that it was created with. That is the default of
// macOS and Windows.
func IgnoreCase() Option {
	return func(f *FS) { f.ignoresCase = true }
}

// symlink is a symbolic link. It never changes, so a crashed copy shares it.
type symlink struct{ target string }

func (*symlink) touch(time.Time) {}

func (l *symlink) info(name string) fs.FileInfo {
	return &fileInfo{name: name, size: int64(len(l.target)), mode: fs.ModeSymlink | 0o777}
}

// Symlink makes name a symbolic link to target, which counts from the link's directory if it is relative. Like any name, it is durable
// once that directory has been synced.
func (f *FS) Symlink(target, name string) error {
	return f.linked("symlink", target, name, func() error {
		at, err := f.place(name)
		if err != nil {
			return err
		}
		if at.node() != nil {
			return fs.ErrExist
		}
		f.mu.hasLinks = true
		f.record(&change{slots: []slot{{at.dir, at.name, &symlink{target}}}})
		return nil
	})
}

// ResolveLink implements [vfs.LinkResolver].
func (f *FS) ResolveLink(name string) (target string, err error) {
	err = f.rlocked("readlink", name, func() error {
		if !f.isLink(name) {
			return nil
		}
		if _, err := f.lookup(name); err != nil {
			return err
		}
		parts, err := f.resolve(name, true)
		target = "/" + path.Join(parts...)
		return err
	})
	return target, err
}

func (f *FS) isLink(name string) bool {
	at, err := f.place(name)
	if err != nil {
		return false
	}
	_, isLink := at.node().(*symlink)
	return isLink
}

// maxLinks is how many links one name may lead through, as on Linux.
const maxLinks = 40

// resolve splits a name into the parts that the tree has for it: in their stored spelling, and with links replaced by their targets. The
// last part stays a link unless followLast is set. Parts that do not exist stay as they are.
func (f *FS) resolve(name string, followLast bool) ([]string, error) {
	parts := split(name)
	if !f.ignoresCase && !f.mu.hasLinks {
		return parts, nil
	}
	for range maxLinks {
		i, link := f.firstLink(parts)
		if link == nil || (i == len(parts)-1 && !followLast) {
			return parts, nil
		}
		target := link.target
		if !path.IsAbs(target) {
			target = path.Join(path.Join(parts[:i]...), target)
		}
		parts = append(split(target), parts[i+1:]...)
	}
	return nil, syscall.ELOOP
}

// firstLink gives parts their stored spelling up to the first link, and returns that, or nil.
func (f *FS) firstLink(parts []string) (int, *symlink) {
	at := f.mu.root
	for i := range parts {
		parts[i] = f.spelling(at, parts[i])
		switch n := at.entries[parts[i]].(type) {
		case *dir:
			at = n
		case *symlink:
			return i, n
		default:
			return 0, nil
		}
	}
	return 0, nil
}

func (f *FS) spelling(d *dir, name string) string {
	if !f.ignoresCase || d.entries[name] != nil {
		return name
	}
	for stored := range d.entries {
		if strings.EqualFold(stored, name) {
			return stored
		}
	}
	return name
}

// identity is the same for all spellings of a name. Their changes are ordered, so that no crash leaves two of them.
func (f *FS) identity(name string) string {
	if f.ignoresCase {
		return strings.ToLower(name)
	}
	return name
}
