package proc

import (
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// DiskWrites is what a block device has been sent since the system started, by all processes.
type DiskWrites struct {
	Bytes   int64
	Flushes int64 // of its cache; syncs that overlap share one
}

// DiskWritesOf reads the counters of the device that holds a directory. It fails for a file system without one, such as tmpfs.
func DiskWritesOf(dir string) (DiskWrites, error) {
	const sectorsWritten, flushes, sectorBytes = 6, 15, 512
	var stat unix.Stat_t
	if err := unix.Stat(dir, &stat); err != nil {
		return DiskWrites{}, err
	}
	text, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(stat.Dev), unix.Minor(stat.Dev)))
	fields := strings.Fields(string(text))
	if err != nil || len(fields) <= flushes {
		return DiskWrites{}, fmt.Errorf("%s is not on a block device that counts its flushes", dir)
	}
	var w DiskWrites
	sectors, err := strconv.ParseInt(fields[sectorsWritten], 10, 64)
	if err != nil {
		return w, err
	}
	w.Bytes = sectors * sectorBytes
	w.Flushes, err = strconv.ParseInt(fields[flushes], 10, 64)
	return w, err
}
