package serverconf

import (
	"log/slog"

	"github.com/tidemark-io/tidemark/internal/node/config"
	"github.com/tidemark-io/tidemark/internal/service/sqlpool"
)

// sqlLimits fit the SQL workers into a container. The zero value leaves them as they are configured.
type sqlLimits struct {
	total   int64 // bytes of the server and all workers
	share   int64 // bytes that the workers are planned with
	each    int64 // bytes of one worker
	workers int
}

// decideSQL plans the workers in a container of which total bytes may be used. They get what the server's own limit leaves, or up
// to half if that is 0.
func decideSQL(c config.SQL, total, server int64) sqlLimits {
	if total == 0 || c.Workers == 0 || c.Disabled {
		return sqlLimits{}
	}
	share := total - server
	if server == 0 {
		share = total / 2
	}
	if share/int64(c.Workers) > c.Memory {
		share = int64(c.Workers) * c.Memory
	}
	const mib = 1 << 20 // errors name these sizes
	total -= total % mib
	share -= share % mib
	return sqlLimits{
		total: total, share: share, each: min(c.Memory, max(share, sqlpool.MinMemory)),
		workers: int(min(int64(c.Workers), max(share/sqlpool.MinMemory, 1))),
	}
}

// report logs the plan of a server whose SQL settings were chosen.
func (l sqlLimits) report(c config.SQL, logger *slog.Logger) {
	chosen := c.Remote || c.Memory != sqlpool.DefaultMemory || c.Workers != sqlpool.DefaultWorkers
	if l.total == 0 || !chosen {
		return
	}
	logger.Info("limits of SQL", "workers", l.workers, "memory of each", l.each, "memory with the server", l.total)
	if l.share < sqlpool.MinMemory {
		logger.Warn("the container's memory limit leaves SQL less than the smallest sql-memory, so statements fail while the server " +
			"is busy; raise it, or lower memory-limit")
	}
}
