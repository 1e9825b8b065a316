package staging

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"log/slog"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/testing/orders"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/mem"
)

// scene has a proxy P with one upstream, and a leader L whose log is the first byte of each batch that it has taken.
type scene struct {
	*orders.World
	bucket        *mem.Bucket
	hasSlowLink   bool // a request can be delayed on its way to the leader
	proxy, leader *Forwarder

	mu           sync.Mutex
	log          []byte
	acknowledged []byte
}

// batchOf returns the nth batch. The third is too small to be staged by itself.
func batchOf(n byte) []byte {
	if n == 2 {
		return []byte{n}
	}
	return bytes.Repeat([]byte{n}, payingBytes)
}

func (s *scene) start(process string) *Forwarder {
	f := New(Options{
		Cluster: "c", Log: slog.New(slog.DiscardHandler), IsOn: func() bool { return true }, MemoryBytes: 64 << 20,
		Store: func(context.Context) (objstore.Store, error) { return s.Store(process, s.bucket.Open()), nil },
		Dial: func(context.Context, int32) (net.Conn, error) {
			near, far := net.Pipe()
			go s.serve(far)
			return near, nil
		},
	})
	s.Cleanup(func() { _ = f.Close(context.Background()) })
	return f
}

// serve does what a broker does with the requests of a proxy.
func (s *scene) serve(conn net.Conn) {
	defer conn.Close()
	for {
		var size uint32
		if binary.Read(conn, binary.BigEndian, &size) != nil {
			return
		}
		frame := make([]byte, size)
		if _, err := io.ReadFull(conn, frame); err != nil {
			return
		}
		req := &kmsg.ProduceRequest{Version: 9}
		if err := req.ReadFrom(frame[10+binary.BigEndian.Uint16(frame[8:])+1:]); err != nil {
			s.Failf("%v", err)
			return
		}
		s.mayDelay("arrive")
		if len(req.Topics) > 0 && !s.take(req) {
			return
		}
		resp := &kmsg.ProduceResponse{Version: 9}
		resp.UnknownTags.Set(kafkaext.DeadlineTag, s.leader.Clock())
		s.mayDelay("answer")
		answer := resp.AppendTo(append(slices.Clone(frame[4:8]), 0))
		if _, err := conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(answer))), answer...)); err != nil {
			return
		}
	}
}

func (s *scene) mayDelay(operation string) {
	if s.hasSlowLink {
		_ = s.Call(context.Background(), orders.Request{Process: "P", Operation: operation, Kinds: []orders.Kind{orders.Delay}})
	}
}

// take reports whether the leader has appended the request's batch.
func (s *scene) take(req *kmsg.ProduceRequest) bool {
	sent := req.Topics[0].Partitions[0]
	var err error
	sent.UnknownTags.Each(func(_ uint32, place []byte) { sent.Records, err = s.leader.Load(context.Background(), place) })
	deadline, isNamed := s.leader.TimeAt(backend.Tagged(&req.UnknownTags, kafkaext.DeadlineTag))
	if err != nil || (isNamed && !time.Now().Before(deadline)) {
		return false
	}
	if !bytes.Equal(sent.Records, batchOf(byte(sent.Partition))) {
		s.Failf("the leader has got other bytes than those of batch %d", sent.Partition)
	}
	s.append(byte(sent.Partition))
	return true
}

func (s *scene) append(batches ...byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.log = append(s.log, batches...)
}

// forwardOf returns the nth batch as a request that has just been read.
func forwardOf(n byte, timeout time.Duration) backend.Forward {
	req := &kmsg.ProduceRequest{Version: 9, Topics: []kmsg.ProduceRequestTopic{{
		Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: int32(n), Records: batchOf(n)}},
	}}}
	return backend.Forward{Request: req, Connected: time.Now(), Arrived: time.Now(), Timeout: timeout, Blocked: true}
}

// produce sends four batches, each in a group of its own, without waiting for answers.
func (s *scene) produce(ctx context.Context) {
	u := s.proxy.Connect(1)
	var responses []<-chan *kmsg.ProduceResponse
	for n := range byte(4) {
		response, err := u.Send(ctx, forwardOf(n, 30*time.Second))
		if err != nil {
			break
		}
		responses = append(responses, response)
		<-time.After(2 * blockedTime)
	}
	u.Close()
	for n, response := range responses {
		if <-response != nil {
			s.acknowledged = append(s.acknowledged, byte(n))
		}
	}
}

func TestEveryOrderOfStagedObjectsAndTheirDeletion(t *testing.T) {
	orders.Explore(t, orders.Bound{Faults: sweep.Count(0, 2), Samples: sweep.Count(20, 500)}, func(w *orders.World) {
		s := &scene{World: w, bucket: mem.NewBucket(time.Now)}
		s.proxy, s.leader = s.start("P"), s.start("L")
		staged := func(ctx context.Context) (keys []string) {
			objects, _ := objstore.ListAll(ctx, s.bucket.Open().List, Prefix)
			for _, o := range objects {
				keys = append(keys, o.Key)
			}
			return keys
		}
		w.Step("P", "forwards four batches", s.produce)
		w.StepWithoutFaults("X", "deletes every staged object, as a sweep with a wrong clock does", func(ctx context.Context) {
			_ = s.bucket.Open().Delete(ctx, staged(ctx)...)
		})
		w.Step("P", "deletes its objects", s.proxy.deleteFinished)
		w.Settle()
		for range 7 {
			w.Prepare("three minutes pass", func(context.Context) { <-time.After(3 * time.Minute) })
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		if !bytes.HasPrefix([]byte{0, 1, 2, 3}, s.log) || !bytes.HasPrefix(s.log, s.acknowledged) {
			w.Failf("the leader has taken the batches %v, and %v were acknowledged", s.log, s.acknowledged)
		}
		if left := staged(context.Background()); len(left) > 0 {
			w.Failf("%v are left", left)
		}
	})
}

// freezeProxy leaves the proxy as it is after a time in which it has not run.
func (s *scene) freezeProxy() {
	began := time.Now()
	s.mayDelay("freeze")
	s.proxy.freezes.mu.Lock()
	defer s.proxy.freezes.mu.Unlock()
	s.proxy.freezes.ranAt = began
}

func TestEveryOrderOfAFrozenProxyBesideItsProducersRetry(t *testing.T) {
	const timeout = 4 * time.Second
	orders.Explore(t, orders.Bound{Faults: 2, Samples: sweep.Count(20, 500)}, func(w *orders.World) {
		s := &scene{World: w, bucket: mem.NewBucket(time.Now), hasSlowLink: true}
		s.leader = s.start("L")
		w.Prepare("the leader's clock gets ahead", func(context.Context) { <-time.After(time.Second) })
		s.proxy = s.start("P")
		sentAt := time.Now()
		answered := make(chan struct{})
		w.Step("P", "reads the first batch from its socket, and forwards it", func(ctx context.Context) {
			s.freezeProxy()
			u := s.proxy.Connect(1)
			defer u.Close()
			if response, err := u.Send(ctx, forwardOf(0, timeout)); err == nil && <-response != nil {
				close(answered)
			}
		})
		w.StepWithoutFaults("C", "waits for half its timeout", func(context.Context) { <-time.After(time.Until(sentAt.Add(timeout / 2))) })
		w.StepWithoutFaults("C", "repeats the batch at the leader if it times out, and sends the second there", func(context.Context) {
			select {
			case <-answered:
			case <-time.After(time.Until(sentAt.Add(timeout))):
				s.append(0)
			}
			s.append(1)
		})
		w.Settle()
		w.Prepare("late requests arrive", func(context.Context) { <-time.After(timeout) })
		s.mu.Lock()
		defer s.mu.Unlock()
		if !slices.IsSorted(s.log) || (!w.HasSchedule() && len(s.log) != 2) {
			w.Failf("the leader has taken the batches %v", s.log)
		}
	})
}
