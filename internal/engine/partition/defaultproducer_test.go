package partition

import (
	"bytes"
	"fmt"
	"path"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/vfs/faultfs"
)

// defaultProducer sends as Java's producer does by default: it fills one batch of 16 KiB after another, each for the next partition.
// A request has the oldest batch of each partition that has one, and five requests may be in flight.
type defaultProducer struct {
	logs     []*Log
	waiting  [][]time.Time // for each partition, when its batches were full
	inFlight chan struct{}
}

// request is the appends of one request, and when its oldest batch was full.
type request struct {
	appends []*Append
	since   time.Time
}

// run sends count batches, one every interval, and returns for each request how long its oldest batch waited for the answer.
func (p *defaultProducer) run(t *testing.T, count int, interval time.Duration) (delays []time.Duration) {
	requests, answered := make(chan request, cap(p.inFlight)), make(chan struct{})
	go func() { // a connection answers in order
		defer close(answered)
		for r := range requests {
			for _, a := range r.appends {
				assert.NoError(t, a.Wait(t.Context()))
			}
			delays = append(delays, time.Since(r.since))
			<-p.inFlight
		}
	}()
	records, began := randomBatch(t, 16<<10), time.Now()
	for filled, sent := 0, 0; sent < count; {
		if sent == filled {
			<-time.After(time.Until(began.Add(time.Duration(filled) * interval)))
		}
		p.inFlight <- struct{}{}
		for ; filled < count && time.Since(began) >= time.Duration(filled)*interval; filled++ {
			index := filled % len(p.logs)
			p.waiting[index] = append(p.waiting[index], began.Add(time.Duration(filled)*interval))
		}
		r := p.send(t, records)
		sent += len(r.appends)
		requests <- r
	}
	close(requests)
	<-answered
	return delays
}

func (p *defaultProducer) send(t *testing.T, records []byte) request {
	r := request{since: time.Now()}
	var wakeups Wakeups
	defer wakeups.Send()
	for i, l := range p.logs {
		if len(p.waiting[i]) == 0 {
			continue
		}
		if p.waiting[i][0].Before(r.since) {
			r.since = p.waiting[i][0]
		}
		p.waiting[i] = p.waiting[i][1:]
		a, err := l.Append(t.Context(), bytes.Clone(records), AppendOptions{Acks: -1, Wakeups: &wakeups})
		require.NoError(t, err)
		r.appends = append(r.appends, a)
	}
	return r
}

// The producer sends 20 MB/s to 12 partitions on a simulated clock, and fills a side of the journal twice.
func TestJavasDefaultProducerKeepsUpOnADiskWithSlowSyncs(t *testing.T) {
	for _, sync := range []time.Duration{2 * time.Millisecond, 10 * time.Millisecond} {
		t.Run(fmt.Sprint(sync), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := journaledDisk(t, 24<<20)
				require.NoError(t, d.stop())
				d.tailBytes = 64 << 20
				d.boot()
				logs := d.openAll(12)
				acknowledged{}.produce(t, logs, 1, "creates the journal")
				d.faults.SetInjector(func(op faultfs.Op) faultfs.Fault {
					if op.Kind != faultfs.OpSync || (path.Ext(op.Name) != ".log" && path.Base(op.Name) != journalFile) {
						return faultfs.Fault{}
					}
					return faultfs.Fault{Hook: func() { <-time.After(sync) }}
				})
				producer := defaultProducer{logs: logs, waiting: make([][]time.Time, len(logs)), inFlight: make(chan struct{}, 5)}
				delays := producer.run(t, 1500, 820*time.Microsecond)
				<-time.After(time.Second) // the clock would stand still while stop waits for the lock of a sync
				d.faults.SetInjector(nil)
				slices.Sort(delays)
				t.Logf("p50 %v, p99 %v, longest %v", delays[len(delays)/2], delays[len(delays)*99/100], slices.Max(delays))
				assert.LessOrEqual(t, slices.Max(delays), 6*sync)
				require.NoError(t, d.stop())
			})
		})
	}
}
