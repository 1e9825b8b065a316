package serverconf

import (
	"cmp"
	"log/slog"
	"math"
	"os"
	"runtime/debug"

	"github.com/KimMachineGun/automemlimit/memlimit"

	"github.com/tidemark-io/tidemark/internal/base/gctune"
	"github.com/tidemark-io/tidemark/internal/base/memplan"
	"github.com/tidemark-io/tidemark/internal/node/config"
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

// DecideLimits derives what the configuration leaves to the machine. container is the memory that a control group allows,
// goLimit the value of GOMEMLIMIT, and descriptors how many the process may have; 0 is no limit or unknown.
func DecideLimits(s config.Server, container, goLimit, descriptors int64) Limits {
	l := Limits{
		Memory: s.MemoryLimit, openFiles: s.MaxOpenFiles, connections: s.MaxConnections,
		requestBytes: s.QueuedMaxRequestBytes, pending: int(min(descriptors/pendingShare, maxPending)),
	}
	if goLimit > 0 {
		l.Memory = goLimit
	}
	usable := int64(float64(container) * memoryShare)
	l.sql = decideSQL(s.SQL, usable, l.Memory)
	if l.Memory == 0 {
		l.Memory = usable
		if s.SQL.Remote { // with auto there may never be a worker, so workers get only what the server is not using
			l.Memory -= l.sql.share
		}
	}
	if l.openFiles == 0 {
		l.openFiles = int(min(descriptors/openFilesShare, maxOpenFiles))
	}
	if l.connections == 0 {
		l.connections = int(descriptors / connectionsShare) // idle clients must not keep a log from opening its next segment
	}
	if l.requestBytes == 0 && l.Memory > 0 {
		l.requestBytes = max(memplan.Requests.Of(l.Memory), 2*int64(s.SocketRequestMaxBytes))
	}
	return l
}

// Fit returns s with the limits in place of what it leaves to the machine.
func (l Limits) Fit(s config.Server) config.Server {
	s.MemoryLimit, s.QueuedMaxRequestBytes = l.Memory, l.requestBytes
	s.MaxOpenFiles, s.MaxConnections, s.MaxPendingConnections = l.openFiles, l.connections, l.pending
	s.SQL.Workers = cmp.Or(l.sql.workers, s.SQL.Workers)
	s.SQL.Memory = cmp.Or(l.sql.each, s.SQL.Memory)
	s.SQL.TotalMemory = l.sql.total
	return s
}

// MachineLimits calls DecideLimits for this process.
func MachineLimits(s config.Server) Limits {
	container, _ := memlimit.FromCgroup() // 0 outside a control group, and in one without a limit
	return DecideLimits(s, int64(container), goMemoryLimit(), DescriptorLimit())
}

// Apply sets the Go runtime's memory limit, unless GOMEMLIMIT has done so, tunes the collector, unless GOGC is
// set, asks for huge pages, and logs the limits.
func (l Limits) Apply(s config.Server, logger *slog.Logger) {
	if goLimit := goMemoryLimit(); goLimit == 0 && l.Memory > 0 {
		debug.SetMemoryLimit(l.Memory)
	} else if goLimit > 0 && s.MemoryLimit > 0 && s.MemoryLimit != goLimit {
		logger.Warn("memory-limit has no effect: GOMEMLIMIT is set and stronger", "GOMEMLIMIT", goLimit)
	}
	if os.Getenv("GOGC") == "" {
		gctune.Start()
	}
	gctune.UseHugePages()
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
