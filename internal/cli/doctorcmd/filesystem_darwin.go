package doctorcmd

import (
	"golang.org/x/sys/unix"
)

// examineFileSystem reports the file system of a directory and its free space.
func examineFileSystem(dir string) []Finding {
	var s unix.Statfs_t
	if err := unix.Statfs(dir, &s); err != nil {
		return []Finding{fail("file system", "%s: %v", dir, err)}
	}
	name, block := unix.ByteSliceToString(s.Fstypename[:]), int64(s.Bsize)
	system := Okay("file system", "%s", name)
	if s.Flags&unix.MNT_LOCAL == 0 {
		system = warn("file system", "%s: a network file system may lose locks and synced data", name)
	}
	return []Finding{system, judgeSpace(int64(s.Bavail)*block, int64(s.Blocks)*block)}
}
