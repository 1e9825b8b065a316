package kclient

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// seedWait is how long a server may be silent before the next one is asked too.
const seedWait = 500 * time.Millisecond

// skipSilentSeeds makes a client leave out the servers before the first that answers. The client itself would wait for each in turn.
// It returns the index of that server.
func skipSilentSeeds(ctx context.Context, client *kgo.Client, servers []string) (first int, err error) {
	if len(servers) < 2 {
		return 0, nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type answer struct {
		seed int
		err  error
	}
	seeds := client.SeedBrokers()
	answers := make(chan answer, len(seeds))
	for next, failed := 0, 0; failed < len(seeds); next++ {
		if next < len(seeds) {
			go func() {
				_, err := seeds[next].Request(ctx, kmsg.NewPtrApiVersionsRequest())
				answers <- answer{seed: next, err: err}
			}()
		}
		select {
		case <-time.After(seedWait):
		case a := <-answers:
			switch {
			case a.err != nil:
				err = a.err
				failed++
			case a.seed == 0:
				return 0, nil
			default:
				return a.seed, client.UpdateSeedBrokers(servers[a.seed:]...)
			}
		}
	}
	return 0, err
}
