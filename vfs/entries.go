package vfs

import (
	"io/fs"
	"path"
	"strings"
)

// Entries is [FS.List] as the owner of a directory needs it: a symbolic link is described by what it leads to, as every other call
// treats it, and what operating systems leave in directories is left out. A link that leads nowhere keeps [fs.ModeSymlink].
func Entries(fsys FS, dir string) ([]fs.DirEntry, error) {
	listed, err := fsys.List(dir)
	if err != nil {
		return nil, err
	}
	entries := make([]fs.DirEntry, 0, len(listed))
	for _, e := range listed {
		if e.Type()&fs.ModeSymlink != 0 {
			if info, err := fsys.Stat(path.Join(dir, e.Name())); err == nil {
				e = fs.FileInfoToDirEntry(info)
			}
		}
		if !isSystemEntry(e) {
			entries = append(entries, e)
		}
	}
	return entries, nil
}

// isSystemEntry reports whether an operating system or a file server has made the entry for its own use.
func isSystemEntry(e fs.DirEntry) bool {
	name := e.Name()
	switch name {
	case "lost+found", "System Volume Information", "$RECYCLE.BIN", "@eaDir", "#recycle", "Thumbs.db", "desktop.ini",
		".DS_Store", ".directory", ".AppleDouble", ".Trashes", ".Spotlight-V100", ".fseventsd", ".TemporaryItems", ".snapshot", ".zfs":
		return true
	}
	if !e.Type().IsRegular() { // the name of a topic may begin like the files below
		return false
	}
	// macOS keeps a file's attributes in "._NAME". The others are files that were deleted while they were open.
	for _, prefix := range []string{"._", ".nfs", ".fuse_hidden", ".smb", ".__smb"} {
		if strings.HasPrefix(name, prefix) {
			return true
		}
	}
	return false
}

// IgnoresCase reports whether the directory of an existing file takes names that differ only in case for one. The file's name must
// have a lower-case letter.
func IgnoresCase(fsys FS, file string) bool {
	_, err := fsys.Stat(path.Join(path.Dir(file), strings.ToUpper(path.Base(file))))
	return err == nil
}
