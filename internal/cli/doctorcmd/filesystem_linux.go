package doctorcmd

import (
	"golang.org/x/sys/unix"

	"github.com/tidemark-io/tidemark/internal/cli/render"
)

// fileSystem is a known kind of file system.
type fileSystem struct {
	name  string
	doubt string // why it is unsuitable, or ""
}

// fileSystems are keyed by the magic numbers of statfs(2).
var fileSystems = map[int64]fileSystem{
	0xEF53:     {"ext4", ""},
	0x58465342: {"xfs", ""},
	0x9123683E: {"btrfs", "turn copy-on-write off for the directory (chattr +C): logs are appended to"},
	0x2FC12FC1: {"zfs", ""},
	0xF2F52010: {"f2fs", ""},
	0x01021994: {"tmpfs", "it is memory: everything is lost when the machine restarts"},
	0x858458F6: {"ramfs", "it is memory: everything is lost when the machine restarts"},
	0x794C7630: {"overlayfs", "it is a container's own layer: everything is lost with the container; mount a volume"},
	0x6969:     {"nfs", "a network file system may lose locks and synced data"},
	0xFF534D42: {"cifs", "a network file system may lose locks and synced data"},
	0xFE534D42: {"smb2", "a network file system may lose locks and synced data"},
	0x65735546: {"fuse", "what a sync guarantees is up to the program behind it"},
	0x01021997: {"9p", "what a sync guarantees is up to the host"},
}

// examineFileSystem reports the file system of a directory and its free space.
func examineFileSystem(dir string) []Finding {
	var s unix.Statfs_t
	if err := unix.Statfs(dir, &s); err != nil {
		return []Finding{fail("file system", "%s: %v", dir, err)}
	}
	kind, known := fileSystems[int64(uint32(s.Type))]
	system := Okay("file system", "%s", kind.name)
	switch {
	case !known:
		system = warn("file system", "unknown (type 0x%X)", uint32(s.Type))
	case kind.doubt != "":
		system = warn("file system", "%s: %s", kind.name, kind.doubt)
	}
	block := int64(s.Bsize)
	space := judgeSpace(int64(s.Bavail)*block, int64(s.Blocks)*block)
	if s.Files > 0 && s.Ffree*100 < s.Files*littlePercent {
		return []Finding{system, space, warn("free inodes", "%s of %s", render.Count(s.Ffree), render.Count(s.Files))}
	}
	return []Finding{system, space}
}
