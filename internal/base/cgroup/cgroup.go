// Package cgroup reads the memory limit of the container that the process runs in.
package cgroup

import (
	"bufio"
	"io/fs"
	"math"
	"path"
	"strconv"
	"strings"
)

// MemoryLimit returns the smallest memory limit of the control groups of this process in bytes, 0 when there is no limit.
// The root of fsys is that of the machine.
func MemoryLimit(fsys fs.FS) int64 {
	file, err := fsys.Open("proc/self/cgroup")
	if err != nil {
		return 0
	}
	defer file.Close()
	var least int64
	lines := bufio.NewScanner(file)
	for lines.Scan() {
		dir, name, ok := memoryGroup(lines.Text())
		if !ok {
			continue
		}
		for {
			if limit := readLimit(fsys, path.Join(dir, name)); limit > 0 && (least == 0 || limit < least) {
				least = limit
			}
			if dir == cgroupRoot || dir == cgroupRoot+"/memory" || dir == "." {
				break
			}
			dir = path.Dir(dir)
		}
	}
	return least
}

const cgroupRoot = "sys/fs/cgroup"

// memoryGroup parses a line of /proc/self/cgroup: ID:CONTROLLERS:PATH. It returns the group's directory and the name of
// the file that holds its limit, for version 2 of control groups (0::PATH) and version 1 (N:memory:PATH).
func memoryGroup(line string) (dir, file string, ok bool) {
	fields := strings.SplitN(line, ":", 3)
	if len(fields) != 3 {
		return "", "", false
	}
	if fields[0] == "0" && fields[1] == "" {
		return path.Join(cgroupRoot, fields[2]), "memory.max", true
	}
	for controller := range strings.SplitSeq(fields[1], ",") {
		if controller == "memory" {
			return path.Join(cgroupRoot, "memory", fields[2]), "memory.limit_in_bytes", true
		}
	}
	return "", "", false
}

// readLimit reads a file that holds a number of bytes, or max. Version 1 writes a number near 2^63 for no limit.
func readLimit(fsys fs.FS, name string) int64 {
	text, err := fs.ReadFile(fsys, name)
	if err != nil {
		return 0
	}
	limit, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
	if err != nil || limit > math.MaxInt64/2 {
		return 0
	}
	return limit
}
