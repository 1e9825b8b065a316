package cluster

import (
	"context"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/clusterstatus"
)

// maxUnreportedStall is how long a kind of writer may get nowhere while the cluster is called healthy.
const maxUnreportedStall = 15 * time.Second

// watchVerdict fails the test if writers stall for long under a verdict of healthy, until endWatch is called.
func (w *workload) watchVerdict() {
	ctx, cancel := context.WithCancel(w.ctx)
	var watching sync.WaitGroup
	w.endWatch = func() {
		cancel()
		watching.Wait()
	}
	w.t.Cleanup(w.endWatch)
	client := w.client()
	acks := map[string]func() int64{"the disk topic": w.ledgers[0].Acks, "the object topic": w.ledgers[1].Acks, "the table": w.tables.Acks}
	watching.Go(func() {
		last := map[string]int64{}
		stalled := map[string]time.Time{}
		for tick := time.Tick(time.Second); ctx.Err() == nil; <-tick {
			healthy := saysHealthy(ctx, client)
			for name, count := range acks {
				if now := count(); now != last[name] || !healthy {
					last[name] = now
					stalled[name] = time.Now()
				} else if time.Since(stalled[name]) > maxUnreportedStall {
					w.t.Errorf("%s has taken no write for %s, and the cluster is called healthy", name, maxUnreportedStall)
					return
				}
			}
		}
	})
}

func saysHealthy(ctx context.Context, client *kgo.Client) bool {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	status, _ := clusterstatus.Check(ctx, client) // no answer is no verdict
	return status != nil && status.Healthy()
}
