package relay

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"sync"
	"testing"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/stream"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog/catalogtest"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/internal/service"
	"github.com/tidemark-io/tidemark/internal/testing/orders"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/objstore/mem"
)

// scene has the leader A, its successor B and the relay R, around one stream whose records have one row each.
type scene struct {
	*orders.World
	bucket  *mem.Bucket
	catalog *catalogtest.Memory
	a, b    *stream.Engine
	relay   *Relay
	former  *stream.Stream // at A

	mu    sync.Mutex
	shown []format.Record
}

func (s *scene) must(err error) {
	if err != nil {
		s.Failf("%v", err)
	}
}

func (s *scene) open(ctx context.Context, process string, node catalog.NodeID) *stream.Engine {
	config := stream.DefaultConfig()
	config.WALBatchInterval = 0
	config.UploadInterval, config.CompactInterval, config.CompactMinorInterval, config.GCInterval = time.Hour, time.Hour, time.Hour, time.Hour
	store := s.Store(process, s.bucket.Open())
	engine, err := stream.Open(ctx, stream.Options{Catalog: s.catalog, Node: node, Cluster: "c", WAL: store, Data: store, Proof: time.Now, Config: config})
	if err != nil {
		panic(err) // without faults
	}
	s.Cleanup(func() {
		ended, cancel := context.WithCancel(context.Background())
		cancel()
		_ = engine.Close(ended)
	})
	return engine
}

func (s *scene) begin(ctx context.Context) {
	s.a, s.b = s.open(ctx, "A", 1), s.open(ctx, "B", 2)
	reader := s.open(ctx, "R", 3)
	s.relay = New(Options{
		Env: &service.Env{Log: slog.New(slog.DiscardHandler)}, CacheBytes: 1 << 20,
		Engine: func(context.Context) (*stream.Engine, error) { return reader, nil },
	})
	s.Cleanup(func() { _ = s.relay.Close(context.Background()) })
	id, err := s.a.CreateStreams(ctx, 1)
	s.must(err)
	s.former, err = s.a.OpenStream(ctx, id, 1)
	s.must(err)
	_, err = s.former.Append(ctx, 1, []byte("first"))
	s.must(err)
}

// read follows the stream at a leader to its end, or to the first failure, and returns the offset that it has reached.
func (s *scene) read(ctx context.Context, leader *stream.Stream) (next int64) {
	for {
		at, err := leader.Locate(next, math.MaxInt64, 1<<20)
		if err != nil {
			return next
		}
		records, err := s.relay.store.read(ctx, at, next, 1<<20)
		if err != nil {
			return next
		}
		for _, r := range records {
			if r.Base != next {
				s.Failf("the relay shows offset %d in place of %d", r.Base, next)
			}
			next = r.End()
		}
		s.mu.Lock()
		s.shown = append(s.shown, records...)
		s.mu.Unlock()
	}
}

// finish checks that the successor has every record that the relay has shown, and that the relay can read all of the successor's.
func (s *scene) finish(ctx context.Context) {
	s.must(s.b.Failover(ctx, 1))
	successor, err := s.b.OpenStream(ctx, s.former.ID(), 2)
	if err != nil {
		s.Failf("%v", err)
		return
	}
	_, err = successor.Append(ctx, 1, []byte("of the successor"))
	s.must(err)
	<-time.After(time.Minute) // the relay forgets its failures
	if reached := s.read(ctx, successor); reached != successor.Confirm() {
		s.Failf("the relay stops at offset %d of %d", reached, successor.Confirm())
	}
	for _, r := range s.shown {
		kept, err := successor.Fetch(ctx, stream.FetchRequest{Start: r.Base, End: r.End(), MaxBytes: 1})
		if err != nil || len(kept.Records) == 0 || string(kept.Records[0].Payload) != string(r.Payload) {
			s.Failf("the relay has shown %q at offset %d, which the successor lacks: %v", r.Payload, r.Base, err)
		}
	}
}

func TestEveryOrderOfARelaysReadsDuringAnUploadAndAFailover(t *testing.T) {
	orders.Explore(t, orders.Bound{Faults: sweep.Count(0, 2), Samples: sweep.Count(20, 500)}, func(w *orders.World) {
		s := &scene{World: w, bucket: mem.NewBucket(time.Now), catalog: catalogtest.NewMemory(time.Now)}
		appendAtA := func(payloads ...string) func(context.Context) {
			return func(ctx context.Context) {
				var appends sync.WaitGroup
				for _, payload := range payloads {
					appends.Go(func() { _, _ = s.former.Append(ctx, 1, []byte(payload)) }) // it may be fenced
					<-time.After(time.Millisecond)
				}
				appends.Wait()
			}
		}
		readAtA := func(ctx context.Context) { s.read(ctx, s.former) }
		w.Prepare("the nodes start", s.begin)
		w.Step("A", "appends twice", appendAtA("second", "third"))
		w.Step("R", "reads", readAtA)
		w.StepWithoutFaults("A", "uploads, and deletes its WAL", func(ctx context.Context) {
			if !errors.Is(s.a.Upload(ctx), stream.ErrWALFailed) {
				appendAtA("fourth")(ctx)
			}
		})
		w.StepWithoutFaults("B", "takes over", func(ctx context.Context) { _ = s.b.Failover(ctx, 1) }) // finish repeats it
		w.StepWithoutFaults("A", "appends", appendAtA("after the fence"))
		w.Step("R", "reads at the former leader", readAtA)
		w.Settle()
		w.Prepare("B leads", s.finish)
	})
}
