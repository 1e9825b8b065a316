package serverconf

import (
	"bufio"
	"io/fs"
	"log/slog"
	"math"
	"os"
	"path"
	"runtime/debug"
	"strconv"
	"strings"

	"github.com/tidemark-io/tidemark/config"
	"github.com/tidemark-io/tidemark/internal/base/memplan"
)

// Limits are what the process may use, derived from the configuration and the machine.
type Limits struct {
	Memory       int64 // bytes, limit of the Go runtime; 0 for no limit
	openFiles    int   // files kept open that are not being written; 0 for node's default
	connections  int   // open at once; 0: no limit
	pending      int   // connections without a login, on each of Flight and HTTP; 0 for node's default
	requestBytes int64 // memory of requests in progress; 0 for the broker's default
	sql          sqlLimits
}

// Shares of the available resources.
const (
	memoryShare      = 0.9 // of a container's memory: the rest is for memory that Go's runtime does not count
	openFilesShare   = 2   // one in this many descriptors is for files that are not being written
	connectionsShare = 4   // and one in this many for connections; the rest is for files that are being written
	pendingShare     = 16  // less one in this many each for Flight and HTTP connections without a login
	maxPending       = 1024
	maxOpenFiles     = 16384 // more are of no use
	goMemoryVariable = "GOMEMLIMIT"
)

// decideLimits derives what the configuration leaves to the machine. container is the memory that a control group allows,
// goLimit the value of GOMEMLIMIT, and descriptors how many the process may have; 0 is no limit or unknown.
func decideLimits(s config.Server, container, goLimit, descriptors int64) Limits {
	l := Limits{
		Memory: s.MemoryLimit, openFiles: int(s.MaxOpenFiles), connections: unlimited(s.MaxConnections),
		requestBytes: s.QueuedMaxRequestBytes, pending: int(min(descriptors/pendingShare, maxPending)),
	}
	if goLimit > 0 {
		l.Memory = goLimit
	}
	usable := int64(float64(container) * memoryShare)
	l.sql = decideSQL(s.SQL, usable, l.Memory)
	if l.Memory == 0 {
		l.Memory = usable
		if s.SQL.Enabled == "true" { // with auto there may never be a worker, so workers get only what the server is not using
			l.Memory -= l.sql.share
		}
	}
	if l.openFiles == 0 {
		l.openFiles = int(min(descriptors/openFilesShare, maxOpenFiles))
	}
	if l.connections == 0 {
		l.connections = int(descriptors / connectionsShare) // idle clients must not keep a log from opening its next segment
	}
	if l.requestBytes < 0 {
		l.requestBytes = 0
		if l.Memory > 0 {
			l.requestBytes = max(memplan.Requests.Of(l.Memory), 2*s.SocketRequestMaxBytes)
		}
	}
	return l
}

// MachineLimits calls decideLimits for this process.
func MachineLimits(s config.Server) Limits {
	return decideLimits(s, containerMemory(os.DirFS("/")), goMemoryLimit(), DescriptorLimit())
}

// Apply sets the Go runtime's memory limit, unless GOMEMLIMIT has done so, tunes the collector, unless GOGC is
// set, and logs the limits.
func (l Limits) Apply(s config.Server, logger *slog.Logger) {
	if goLimit := goMemoryLimit(); goLimit == 0 && l.Memory > 0 {
		debug.SetMemoryLimit(l.Memory)
	} else if goLimit > 0 && s.MemoryLimit > 0 && s.MemoryLimit != goLimit {
		logger.Warn("memory-limit has no effect: GOMEMLIMIT is set and stronger", "GOMEMLIMIT", goLimit)
	}
	if os.Getenv("GOGC") == "" {
		tuneGC()
	}
	logger.Info("limits", "memory", l.Memory, "open files", l.openFiles, "connections", l.connections,
		"request bytes", l.requestBytes)
	l.sql.report(s.SQL, logger)
}

// goMemoryLimit returns the value of GOMEMLIMIT, 0 without one.
func goMemoryLimit() int64 {
	if os.Getenv(goMemoryVariable) == "" {
		return 0
	}
	if limit := debug.SetMemoryLimit(-1); limit != math.MaxInt64 {
		return limit
	}
	return 0
}

// containerMemory returns the smallest memory limit of the control groups of this process, 0 when there is no limit. The
// root of fsys is that of the machine.
func containerMemory(fsys fs.FS) int64 {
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
