package cluster

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/tidemark-io/tidemark/interop/proc"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/cloud"
)

// soakGauge is something that must come back to its early level once the rows have expired. Levels are compared at rest, where they do
// not depend on the speed of the machine.
type soakGauge struct {
	name string
	// The late level may be factor times the early one, and slack more.
	factor, slack float64
	// perKill allows for what a crash leaves in the store for a day or more.
	perKill float64
}

var soakGaugeList = []soakGauge{
	{name: "store bytes", factor: 1.5, perKill: eventsPerRound * payloadBytes / 4},
	{name: "objects", factor: 1.25, perKill: 5},
	{name: "disk bytes", factor: 1, slack: 4 << 20}, // most of them are the journals, whose size is fixed,
	{name: "tables", factor: 1},
	{name: "streams", factor: 1, slack: 2},
	{name: "goroutines", factor: 1.25},
	{name: "descriptors", factor: 1.5},
}

// soakLevels has a value for each gauge, by its name.
type soakLevels map[string]float64

func (l soakLevels) String() string {
	var parts []string
	for _, g := range soakGaugeList {
		parts = append(parts, fmt.Sprintf("%.0f %s", l[g.name], g.name))
	}
	return strings.Join(parts, ", ")
}

type soakGauges struct {
	*soak
	store objstore.Store
}

func (s *soak) newGauges() soakGauges {
	store, err := cloud.Open(s.ctx, s.StoreURL, cloud.Options{})
	s.must(err)
	s.t.Cleanup(func() { assert.NoError(s.t, store.Close()) })
	return soakGauges{soak: s, store: store}
}

func (g soakGauges) objects() []objstore.Info {
	objects, err := objstore.ListAll(g.ctx, g.store.List, "")
	g.must(err)
	return objects
}

// read sums the levels of all nodes.
func (g soakGauges) read() soakLevels {
	levels := soakLevels{"tables": float64(strings.Count(g.tables(g.Nodes, "table", "list"), "\n") - 1)}
	for _, object := range g.objects() {
		levels["objects"]++
		levels["store bytes"] += float64(object.Size)
	}
	for _, n := range g.Nodes {
		metrics := g.metrics(n)
		value := func(name string) float64 {
			match := regexp.MustCompile(`(?m)^` + name + ` (\S+)$`).FindStringSubmatch(metrics)
			if match == nil { // those of streams appear with a node's first stream
				return 0
			}
			number, err := strconv.ParseFloat(match[1], 64)
			g.must(err)
			return number
		}
		levels["goroutines"] += value("go_goroutines")
		levels["descriptors"] += value("process_open_fds")
		levels["streams"] = max(levels["streams"], value("tidemark_stream_streams"))
		levels["disk bytes"] += g.diskBytes(n)
	}
	return levels
}

func (g soakGauges) diskBytes(n *Node) (bytes float64) {
	g.must(filepath.Walk(n.DataDir(), func(_ string, info fs.FileInfo, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err == nil && !info.IsDir() {
			bytes += float64(info.Size())
		}
		return err
	}))
	return bytes
}

// lowest returns the lowest level of each gauge while compaction and garbage collection remove what has expired.
func (g soakGauges) lowest() soakLevels {
	lowest := g.read()
	for range 20 {
		time.Sleep(2 * time.Second)
		for name, level := range g.read() {
			lowest[name] = min(lowest[name], level)
		}
	}
	for name, level := range lowest {
		assert.Positive(g.t, level, name)
	}
	return lowest
}

// awaitReturn fails unless each gauge comes back to about its early level. That can take minutes, because a query keeps the
// files that it has read of a lake for five.
func (g soakGauges) awaitReturn(early soakLevels, kills int) {
	late := g.lowest()
	grown := func() (names []string) {
		for _, gauge := range soakGaugeList {
			if late[gauge.name] > gauge.factor*early[gauge.name]+gauge.slack+gauge.perKill*float64(kills) {
				names = append(names, gauge.name)
			}
		}
		return names
	}
	for deadline := time.Now().Add(soakPatience); len(grown()) > 0 && time.Now().Before(deadline); {
		time.Sleep(2 * time.Second)
		for name, level := range g.read() {
			late[name] = min(late[name], level)
		}
	}
	g.t.Logf("at rest, late: %v", late)
	if !assert.Empty(g.t, grown(), "these have grown from %v", early) {
		g.describe()
	}
}

// describe logs what is left, to find a leak by.
func (g soakGauges) describe() {
	var text strings.Builder
	for _, object := range g.objects() {
		fmt.Fprintf(&text, "%s %7d %s\n", object.Modified.Format(time.TimeOnly), object.Size, object.Key)
	}
	g.t.Logf("tables:\n%sobjects:\n%s", g.tables(g.Nodes, "table", "list"), &text)
	for _, n := range g.Nodes {
		g.t.Log(g.get("http://" + n.HTTPAddr() + "/debug/pprof/goroutine?debug=1"))
	}
}

// nodesCPU includes the SQL workers.
func (s *soak) nodesCPU() (sum time.Duration) {
	for _, n := range s.Nodes {
		used, err := proc.TreeCPU(n.PID())
		s.must(err)
		sum += used
	}
	return sum
}

func medianDuration(values []time.Duration) time.Duration {
	return slices.Sorted(slices.Values(values))[len(values)/2]
}
