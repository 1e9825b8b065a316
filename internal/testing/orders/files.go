package orders

import (
	"context"
	"path"
	"strings"
	"syscall"

	"github.com/tidemark-io/tidemark/vfs"
	"github.com/tidemark-io/tidemark/vfs/faultfs"
)

// WALFiles returns the view that a process has of a shared file system. Its calls in the folders of WALs are requests, which can be
// delayed or fail.
func (w *World) WALFiles(process string, base vfs.FS) vfs.FS {
	return faultfs.New(base, func(op faultfs.Op) faultfs.Fault {
		isOfWAL := strings.Contains(op.Name+"/", "/wal/") || strings.Contains(op.NewName, "/wal/")
		if !isOfWAL || op.Kind == faultfs.OpClose || op.Kind == faultfs.OpFileStat {
			return faultfs.Fault{}
		}
		r := Request{Process: process, Operation: op.Kind.String(), Detail: shortName(op), Kinds: []Kind{Delay}}
		if op.Kind != faultfs.OpSyncDir { // which would end a store for good
			r.Kinds = append(r.Kinds, Fail)
		}
		if w.Call(context.Background(), r) != nil {
			return faultfs.Fault{Err: syscall.EIO}
		}
		return faultfs.Fault{}
	})
}

// shortName leaves out the folder, and the random end of a segment's name.
func shortName(op faultfs.Op) string {
	const nonceLength = 16
	name := path.Base(op.Name)
	if op.NewName != "" {
		name = path.Base(op.NewName)
	}
	if front, nonce, _ := strings.CutLast(name, "-"); len(nonce) == nonceLength {
		return front
	}
	return name
}
