package sqlpool

import (
	"context"
	"os"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/units"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

const memoryInterval = 20 * time.Millisecond

// watchMemory cancels a worker's request when the worker takes too much. DuckDB's own limit covers only part of what it allocates,
// and the kernel's would be too late: Kubernetes has it kill every process of the container.
func (p *Pool) watchMemory(ctx context.Context, w *worker, cancel context.CancelCauseFunc) {
	ticker := time.NewTicker(memoryInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		if residentBytes(w.pid) > p.o.Memory {
			cancel(w.tooLarge)
		} else if p.o.TotalMemory > 0 && p.enforceTotal() == w {
			cancel(p.totalMemoryError())
		}
	}
}

// enforceTotal kills an idle worker if the total is exceeded. Without an idle one it returns the worker whose request must end.
// Otherwise it returns nil.
func (p *Pool) enforceTotal() *worker {
	p.mu.Lock()
	alive := slices.Clone(p.alive)
	p.mu.Unlock()
	total := residentBytes(os.Getpid())
	var largest *worker
	var most int64
	for _, w := range alive {
		if w.life.Err() != nil { // its memory is being freed
			continue
		}
		size := residentBytes(w.pid)
		total += size
		if size > most {
			largest = w
			most = size
		}
	}
	if total <= p.o.TotalMemory || p.stopOldestIdle() {
		return nil
	}
	return largest
}

func (p *Pool) stopOldestIdle() (found bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.idle) == 0 {
		return false
	}
	p.idle[0].expiry.Stop()
	p.idle[0].stop()
	p.idle = slices.Delete(p.idle, 0, 1)
	return true
}

func (p *Pool) memoryError() error {
	source := "the server's sql-memory"
	if p.o.TotalMemory > 0 {
		source += " or a worker's share of the container's limit"
	}
	return tableservice.Errorf(tableservice.Exhausted, "the statement needs more memory than %s, %s", units.FormatSize(p.o.Memory), source)
}

func (p *Pool) totalMemoryError() error {
	return tableservice.Errorf(tableservice.Exhausted, "the server and its SQL workers have used up the %s that the container's limit leaves "+
		"them, and this statement was the largest; run it again, or raise the limit", units.FormatSize(p.o.TotalMemory))
}
