package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/interop/bench/figure"
)

// load is what some clients send to one topic, and read from it.
type load struct {
	name   string // for -loads
	title  string // for the published tables
	client clientKind

	partitions  int
	valueBytes  int
	rate        int // records a second, of all producers; 0 is as many as the server takes
	producers   int
	groups      int // of one consumer each
	transaction int // records in each; 0 is none
	isKeyed     bool
	isLZ4       bool
	isTLS       bool // such a load is not part of the mean
}

type clientKind int

const (
	javaClient clientKind = iota
	librdkafkaClient
	rawClient // a connection for each producer, with one record in each request
	bulkClient
)

var loads = []load{
	{name: "java", title: "Java, 20,000 records of 1 KiB a second, one group", valueBytes: 1024, rate: 20_000, groups: 1},
	{name: "groups", title: "the same with three groups", valueBytes: 1024, rate: 20_000, groups: 3},
	{name: "keyed", title: "Java, keyed records of 200 B, one group", valueBytes: 200, rate: 20_000, groups: 1, isKeyed: true},
	{name: "wide", title: "Java, keyed records of 1 KiB, 300 partitions", valueBytes: 1024, rate: 20_000, isKeyed: true, partitions: 300},
	{name: "unthrottled", title: "Java, 1 KiB, unthrottled", valueBytes: 1024},
	{
		name: "transactions", title: "Java, 200 transactions of five records a second, one group",
		valueBytes: 200, rate: 1000, producers: 4, groups: 1, transaction: 5, isKeyed: true,
	},
	{name: "librdkafka", title: "librdkafka, keyed records of 200 B, one group", client: librdkafkaClient, valueBytes: 200, rate: 20_000, groups: 1},
	{name: "connections", title: "200 connections, 4,000 single records a second", client: rawClient, valueBytes: 200, rate: 4000, producers: 200},
	{name: "bulk", title: "franz-go, 1 KiB, unthrottled", client: bulkClient},
	{name: "followed", title: "the same with a consumer", client: bulkClient, groups: 1},
	{name: "lz4", title: "franz-go, 100 B with lz4, unthrottled", client: bulkClient, isLZ4: true},
	{name: "tls", title: "the first load over TLS", valueBytes: 1024, rate: 20_000, groups: 1, isTLS: true},
}

// chooseLoads returns the loads of a comma-separated list, or all for an empty one.
func chooseLoads(list string) ([]load, error) {
	var names []string
	for _, l := range loads {
		names = append(names, l.name)
	}
	wanted := names
	if list != "" {
		wanted = strings.Split(list, ",")
	}
	var chosen []load
	for _, name := range wanted {
		i := slices.Index(names, name)
		if i < 0 {
			return nil, fmt.Errorf("bench: no load is called %q; there are %v", name, names)
		}
		l := loads[i]
		if l.partitions == 0 {
			l.partitions = latencyPartitions
		}
		l.producers = max(l.producers, 1)
		chosen = append(chosen, l)
	}
	return chosen, nil
}

// loadsRun is one run of `bench loads`.
type loadsRun struct {
	rounds int
	phase  time.Duration
	warm   time.Duration
	during string

	loads    []load
	subjects []*loadSubject
	peers    loadPeers
	topics   int // created so far
}

// loadsMain measures each load on each server in turn.
func loadsMain(ctx context.Context, args []string) (err error) {
	var r loadsRun
	flags := flag.NewFlagSet("loads", flag.ExitOnError)
	servers := flags.String("servers", "tidemark,kafka", "also tidemark-os, tidemark-direct, kafka-flush and tidemark@BINARY")
	names := flags.String("loads", "", "comma-separated; the default is all")
	replicas := flags.Int("replicas", 1, "nodes of each server, and replicas of each partition: 1 or 3")
	parent := flags.String("dir", os.TempDir(), "where the servers put their data")
	flags.IntVar(&r.rounds, "rounds", 3, "measured rounds")
	flags.DurationVar(&r.phase, "phase", 2*time.Second, "how long each load is measured in a round")
	flags.DurationVar(&r.warm, "warm", 3*time.Minute, "the same loads on Kafka before the first round; Tidemark gets a tenth")
	flags.StringVar(&r.during, "during", "", "a shell command that starts with each measurement, such as perf; it gets $PID, $SERVER and $LOAD")
	if err := flags.Parse(args); err != nil {
		return err
	}
	if r.loads, err = chooseLoads(*names); err != nil {
		return err
	}
	needsTLS := slices.ContainsFunc(r.loads, func(l load) bool { return l.isTLS })
	switch {
	case r.rounds < 1:
		return errors.New("bench: -rounds must be at least 1")
	case *replicas != 1 && *replicas != 3:
		return errors.New("bench: -replicas must be 1 or 3")
	case *replicas > 1 && needsTLS:
		return errors.New("bench: the load tls needs -replicas 1; choose others with -loads")
	}
	dir, err := os.MkdirTemp(*parent, "tidemark-bench-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	for name := range strings.SplitSeq(*servers, ",") {
		s, err := startLoadSubject(ctx, name, *replicas, dir)
		defer s.close()
		if err != nil {
			return fmt.Errorf("bench: %s: %w", name, err)
		}
		r.subjects = append(r.subjects, s)
	}
	r.peers.isLongRun = r.warm >= time.Minute
	defer r.peers.close()
	return r.run(ctx)
}

func (r *loadsRun) run(ctx context.Context) error {
	for _, s := range r.subjects {
		if err := r.warmUp(ctx, s); err != nil {
			return fmt.Errorf("bench: warming %s: %w", s.name, err)
		}
	}
	results := loadResults{}
	order := slices.Clone(r.subjects)
	for round := range r.rounds {
		for _, l := range r.loads {
			for _, s := range order {
				m, err := r.measure(ctx, s, l, r.phase, r.during)
				if err == nil && m.records == 0 {
					err = fmt.Errorf("no record arrived in %v", r.phase)
				}
				if err != nil {
					return fmt.Errorf("bench: %s on %s: %w", l.name, s.name, err)
				}
				fmt.Printf("round %d  %-12s %-16s %s\n", round+1, l.name, s.name, m)
				results.add(l, s.name, m)
			}
		}
		slices.Reverse(order)
	}
	results.print(r.loads, r.subjects)
	return nil
}

// warmUp gives each load an equal part of a server's warm-up. Tidemark also fills its journal, which from then on is overwritten.
func (r *loadsRun) warmUp(ctx context.Context, s *loadSubject) error {
	if r.warm == 0 {
		return nil
	}
	fmt.Printf("warming %s for %v\n", s.name, s.warmth(r.warm))
	end := time.Now().Add(s.warmth(r.warm))
	if s.process != "kafka" {
		filling := load{name: "fill", client: rawClient, partitions: latencyPartitions, valueBytes: 60_000, rate: 4000, producers: 24}
		if _, err := r.measure(ctx, s, filling, time.Second, ""); err != nil {
			return err
		}
	}
	for i, l := range r.loads {
		const setUp, longestUnthrottled = time.Second, 4 * time.Second // which writes gigabytes
		for next := time.Now().Add(time.Until(end) / time.Duration(len(r.loads)-i)); ; {
			d := max(time.Until(next)-setUp, time.Second/4)
			if l.rate == 0 {
				d = min(d, longestUnthrottled)
			}
			if _, err := r.measure(ctx, s, l, d, ""); err != nil {
				return fmt.Errorf("%s: %w", l.name, err)
			}
			if time.Until(next) < 2*setUp {
				break
			}
		}
	}
	return nil
}

// rampUp is how long a load flows before it is measured.
const rampUp = 300 * time.Millisecond

// measure puts a load on a new topic, and deletes that afterwards. A cold server may move no record meanwhile.
func (r *loadsRun) measure(ctx context.Context, s *loadSubject, l load, d time.Duration, during string) (m measurement, err error) {
	ctx, cancel := context.WithTimeout(ctx, d+2*time.Minute)
	defer cancel()
	r.topics++
	j := job{load: l, topic: fmt.Sprint(l.name, "-", r.topics), addr: s.addr}
	if l.isTLS {
		j.addr, j.authority = s.tlsAddr, s.authority
	}
	if err := s.createTopic(ctx, j.topic, l.partitions); err != nil {
		return m, err
	}
	running, err := r.peers.start(ctx, j)
	if err != nil {
		return m, err
	}
	if err := pause(ctx, rampUp); err != nil {
		return m, err
	}
	var tool *exec.Cmd
	if during != "" {
		tool = exec.CommandContext(ctx, "sh", "-c", during)
		tool.Env = append(os.Environ(), fmt.Sprint("PID=", s.pids[0]), "SERVER="+s.name, "LOAD="+l.name)
		tool.Stdout, tool.Stderr = os.Stdout, os.Stderr
		if err := tool.Start(); err != nil {
			return m, err
		}
	}
	m.usage, err = s.usageDuring(func() error { return errors.Join(running.measure(), pause(ctx, d), running.stop()) })
	if err != nil {
		return m, err
	}
	records, took, err := running.result()
	if tool != nil {
		err = errors.Join(err, tool.Wait())
	}
	if err != nil {
		return m, err
	}
	if len(took) > 0 {
		m.records, m.latencies = records, latenciesOf(took)
	}
	return m, deleteTopic(ctx, s.variant, j.topic)
}

// measurement is one round of a load on a server.
type measurement struct {
	usage
	latencies
	records int64
}

func (m measurement) thousandsASecond() float64 {
	return float64(m.records) / m.elapsed.Seconds() / 1000
}

func (m measurement) microsARecord() float64 { return m.cpu.Seconds() * 1e6 / float64(m.records) }

func (m measurement) String() string {
	return fmt.Sprintf("%7.1f thousand/s %8.3f µs/record  %s %5d MiB %6.0f wake-ups/s", m.thousandsASecond(), m.microsARecord(), m.latencies,
		m.peak>>20, float64(m.wakeUps)/m.elapsed.Seconds())
}

// loadResults has the rounds of each load and server, by their names.
type loadResults map[[2]string][]measurement

var loadColumns = []struct {
	name string
	of   func(measurement) float64
}{
	{"thousand/s", measurement.thousandsASecond},
	{"CPU µs", measurement.microsARecord},
	{"p50 ms", func(m measurement) float64 { return milliseconds(m.p50) }},
	{"p99 ms", func(m measurement) float64 { return milliseconds(m.p99) }},
	{"MiB", func(m measurement) float64 { return float64(m.peak) / (1 << 20) }},
}

func (r loadResults) add(l load, server string, m measurement) {
	key := [2]string{l.name, server}
	r[key] = append(r[key], m)
	for _, c := range loadColumns {
		figure.Add(l.title, server+" "+c.name, c.of(m))
	}
}

// share is a server's median CPU for a record, as a percentage of another's.
func (r loadResults) share(l load, server, of string) float64 {
	cpu := func(name string) float64 {
		return spreadOf(r[[2]string{l.name, name}], measurement.microsARecord).median
	}
	return 100 * cpu(server) / cpu(of)
}

// meanShare is the geometric mean of the shares of the loads without TLS, and their number.
func (r loadResults) meanShare(chosen []load, server, of string) (mean float64, count int) {
	var logs float64
	for _, l := range chosen {
		if !l.isTLS {
			logs += math.Log(r.share(l, server, of))
			count++
		}
	}
	return math.Exp(logs / float64(count)), count
}

// print writes the medians, and compares the CPU of each server with that of the last one.
func (r loadResults) print(chosen []load, subjects []*loadSubject) {
	last := subjects[len(subjects)-1].name
	fmt.Print("\n| load | server |")
	for _, c := range loadColumns {
		fmt.Printf(" %s |", c.name)
	}
	fmt.Printf(" CPU, %% of %s |\n|---|---|%s\n", last, strings.Repeat("---:|", len(loadColumns)+1))
	for _, l := range chosen {
		for _, s := range subjects {
			fmt.Printf("| %s | %s |", l.name, s.name)
			for _, c := range loadColumns {
				fmt.Printf(" %.4g |", spreadOf(r[[2]string{l.name, s.name}], c.of).median)
			}
			fmt.Printf(" %.0f |\n", r.share(l, s.name, last))
		}
	}
	for _, s := range subjects[:len(subjects)-1] {
		column := s.name + " % of " + last
		for _, l := range chosen {
			figure.Add(l.title, column, r.share(l, s.name, last))
		}
		if mean, count := r.meanShare(chosen, s.name, last); count > 0 {
			what := fmt.Sprintf("geometric mean of %d loads", count)
			fmt.Printf("%s, %s: %.0f\n", what, column, mean)
			figure.Add(what, column, mean)
		}
	}
}
