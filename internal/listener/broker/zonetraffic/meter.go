// Package zonetraffic counts the records that cross between this node's zone and others, by topic and client, and says how to avoid that.
package zonetraffic

import (
	"strings"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/trafficapi"
	"github.com/tidemark-io/tidemark/internal/service/backend"
)

const (
	// period is the length of the two periods that a rate covers: the last whole one, and the current.
	period = 5 * time.Minute
	// maxFlows is how many flows of a period are counted one by one.
	maxFlows     = 2000
	maxNameBytes = 200
)

// Meter counts for one node. It is safe for concurrent use.
type Meter struct {
	rack string

	mu       sync.Mutex
	current  map[backend.Traffic]*int64 // bytes, by traffic without them
	previous map[backend.Traffic]*int64 // nil in the first period
	began    time.Time                  // the current period
}

// New returns the meter of a node in a rack.
func New(rack string) *Meter {
	return &Meter{rack: rack, current: map[backend.Traffic]*int64{}, began: time.Now()}
}

// Count is [backend.Events].Traffic.
func (m *Meter) Count(t backend.Traffic) {
	if t.Rack == m.rack {
		return
	}
	bytes := t.Bytes
	t.Bytes = 0
	t.ClientID, t.Rack = shortened(t.ClientID), shortened(t.Rack)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advanceLocked(time.Now())
	sum := m.current[t]
	if sum == nil && len(m.current) >= maxFlows {
		t = backend.Traffic{Kind: t.Kind}
		sum = m.current[t]
	}
	if sum == nil {
		sum = new(int64)
		t.ClientID, t.Rack = strings.Clone(t.ClientID), strings.Clone(t.Rack)
		m.current[t] = sum
	}
	*sum += bytes
}

func shortened(name string) string { return name[:min(len(name), maxNameBytes)] }

func (m *Meter) advanceLocked(now time.Time) {
	passed := now.Sub(m.began) / period
	if passed == 0 {
		return
	}
	m.previous, m.current = m.current, map[backend.Traffic]*int64{}
	if passed > 1 {
		clear(m.previous)
	}
	m.began = m.began.Add(passed * period)
}

// Flows returns the average rates of the last five to ten minutes, or since the start, with the remedy for each. It is not nil.
func (m *Meter) Flows(c Cluster) []trafficapi.Flow {
	var flows []trafficapi.Flow
	for t, rate := range m.rates() {
		flows = append(flows, trafficapi.Flow{
			Topic: t.Topic, Client: t.ClientID, Kind: string(t.Kind), Zone: t.Rack, BytesPerSecond: rate, Remedy: c.remedy(t),
		})
	}
	return trafficapi.Merge(flows)
}

func (m *Meter) rates() map[backend.Traffic]float64 {
	now := time.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advanceLocked(now)
	covered := max(now.Sub(m.began), time.Second)
	if m.previous != nil {
		covered += period
	}
	rates := map[backend.Traffic]float64{}
	for _, sums := range []map[backend.Traffic]*int64{m.previous, m.current} {
		for t, sum := range sums {
			rates[t] += float64(*sum) / covered.Seconds()
		}
	}
	return rates
}
