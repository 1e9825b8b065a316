package doctorcmd

import (
	"fmt"
	"io/fs"
	"path/filepath"
	"runtime"
	"time"

	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/node/config"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
	"github.com/tidemark-io/tidemark/vfs"
)

const (
	// leastWALBytes has space for a few objects of the largest default size. A WAL always keeps two.
	leastWALBytes = 64 << 20
	// walUploads is how many uploads may be under way or waiting, all of whose rows the WAL still has.
	walUploads = 4
	// fileBlock is the least that a file takes.
	fileBlock = 4 << 10
	// localBatchInterval is the default of wal.batch_interval for a directory without a journal, which needs the most files.
	localBatchInterval = 5 * time.Millisecond
)

// volume is what a file system has for a WAL. files is -1 if it has no limit, or that is not known.
type volume struct{ bytes, files int64 }

// examineWALVolume compares a WAL store in a directory with what one busy node needs.
func examineWALVolume(s config.Server) []Finding {
	dir, isLocal, err := streamhost.LocalPath(s.WALStore)
	if s.WALStore == "" || !isLocal || err != nil {
		return nil
	}
	has, err := measureVolume(dir)
	if err != nil {
		return []Finding{warn("wal store space", "not checked: %s", render.Text(err.Error()))}
	}
	return []Finding{judgeWALVolume(has, neededVolume(s))}
}

// measureVolume counts what the directory holds as free, since uploads free it.
func measureVolume(dir string) (has volume, _ error) {
	where, err := existing(dir)
	if err != nil {
		return has, err
	}
	disk, tellsSpace := vfs.OS().(vfs.SpaceReporter)
	if !tellsSpace {
		return has, fmt.Errorf("free space is not known on %s", runtime.GOOS)
	}
	has.bytes, _, err = disk.Space(where)
	has.files = freeInodes(where)
	if err != nil || where != dir {
		return has, err
	}
	return has, filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		if err != nil { // a running node has deleted it
			return nil
		}
		if info, err := entry.Info(); err == nil {
			has.bytes += max(info.Size(), fileBlock)
		}
		if has.files >= 0 {
			has.files++
		}
		return nil
	})
}

// neededVolume allows for the files of two upload intervals.
func neededVolume(s config.Server) volume {
	interval := localBatchInterval
	if s.Streams.WALBatchInterval != 0 {
		interval = max(s.Streams.WALBatchInterval, time.Millisecond) // a sync takes about as long
	}
	files := 2 * int64(s.Streams.UploadInterval/interval)
	return volume{bytes: walUploads*min(s.Streams.UploadThreshold, 1<<40) + files*fileBlock, files: files}
}

func judgeWALVolume(has, needs volume) Finding {
	const check = "wal store space"
	const waits = "writes may wait for uploads"
	detail := fmt.Sprintf("%s, and a busy node needs %s", render.Size(has.bytes), render.Size(needs.bytes))
	switch {
	case has.bytes < leastWALBytes:
		return fail(check, "%s: below %s, large writes may never fit", detail, render.Size(leastWALBytes))
	case has.bytes < needs.bytes:
		return warn(check, "%s: %s", detail, waits)
	case has.files >= 0 && has.files < needs.files:
		return warn(check, "%s inodes, and a busy node needs %s: %s", render.Count(has.files), render.Count(needs.files), waits)
	}
	return Okay(check, "%s", detail)
}
