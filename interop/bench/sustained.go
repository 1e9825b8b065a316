package main

import (
	"context"
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/service/security/authtest"
	"github.com/tidemark-io/tidemark/interop/bench/distantstore"
	"github.com/tidemark-io/tidemark/interop/bench/figure"
	"github.com/tidemark-io/tidemark/interop/server"
)

// slicesOfAPhase is how many points a phase has in the chart.
const slicesOfAPhase = 20

type sustainedOptions struct {
	phases  []string
	length  time.Duration // of a phase, at least
	warm    time.Duration
	rate    int   // records a second
	backlog int64 // bytes of the large topic; the other prepared topics have a quarter
	dir     string
}

// sustainedMain measures the latency of live traffic on one server after another, while each does its background work.
func sustainedMain(ctx context.Context, args []string) error {
	var o sustainedOptions
	flags := flag.NewFlagSet("sustained", flag.ExitOnError)
	servers := flags.String("servers", "tidemark,kafka,tidemark-object", "also tidemark-os and tidemark@BINARY")
	phases := flags.String("phases", "quiet,rolls,retention,compaction,tier,backlog,deletion", "the background work, in turn")
	duration := flags.Duration("duration", 10*time.Minute, "of all phases together, on each server")
	mib := flags.Int64("backlog", 4096, "MiB that are read cold and then deleted; retention, compaction and the tier get a quarter each")
	flags.DurationVar(&o.warm, "warm", time.Minute, "live traffic on Kafka before the first phase; Tidemark gets a tenth")
	flags.IntVar(&o.rate, "rate", 20_000, "records of 1 KiB a second")
	flags.StringVar(&o.dir, "dir", os.TempDir(), "where the servers put their data")
	if err := flags.Parse(args); err != nil {
		return err
	}
	o.phases = strings.Split(*phases, ",")
	o.length = *duration / time.Duration(len(o.phases))
	o.backlog = *mib << 20
	debug.SetGCPercent(800) // the client's own collections would count as latency
	for name := range strings.SplitSeq(*servers, ",") {
		if err := measureSustained(ctx, o, name); err != nil {
			return fmt.Errorf("bench: %s: %w", name, err)
		}
	}
	return nil
}

// subject is a server with a TLS listener. Topics are prepared through its other listener.
type subject struct {
	*variant
	tlsAddr   string
	tls       *tls.Config
	authority string // the file with the certificate that clients trust

	largeRecords int64 // of the large topic; 0 until it is written
}

func (s *subject) hasObjectTopics() bool { return s.topicConfigs["tidemark.storage"] == "object" }

func measureSustained(ctx context.Context, o sustainedOptions, name string) error {
	dir, err := os.MkdirTemp(o.dir, "tidemark-bench-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	store, stopStore, err := startStoreProcess(ctx, dir)
	if err != nil {
		return err
	}
	defer stopStore()
	s, err := startSubject(ctx, name, dir, store)
	if err != nil {
		return err
	}
	defer func() { _ = s.server.Kill() }()

	works := make([]work, len(o.phases))
	for i, phase := range o.phases {
		if works[i], err = prepareWork(ctx, s, phase, o.backlog); err != nil {
			return fmt.Errorf("preparing %s: %w", phase, err)
		}
	}
	if err := quiesce(ctx, dir); err != nil {
		return err
	}
	starts := make([]time.Duration, len(works)+1)
	traffic, syncs, err := underLiveTraffic(ctx, s, o.rate, dir, func(ctx context.Context, began time.Time) error {
		if err := s.warmUp(ctx, s.warmth(o.warm)); err != nil {
			return err
		}
		for i, run := range works {
			starts[i] = time.Since(began)
			end := time.Now().Add(o.length)
			if err := errors.Join(run(ctx, end), pause(ctx, time.Until(end))); err != nil {
				return fmt.Errorf("%s: %w", o.phases[i], err)
			}
		}
		starts[len(works)] = time.Since(began)
		return nil
	})
	if err != nil {
		return err
	}
	for i, phase := range o.phases {
		reportPhase(s.name, phase, traffic, syncs, starts[i], starts[i+1])
	}
	return nil
}

func startSubject(ctx context.Context, name, dir, store string) (*subject, error) {
	v, err := describe(name)
	if err != nil {
		return nil, err
	}
	if v.process != "kafka" {
		v.settings = map[string]string{"store": store, "remote.log.manager.task.interval.ms": "500", "gc.grace": "30s"} // the store is in memory
	}
	return startWithTLS(ctx, v, dir)
}

// startWithTLS starts a variant with a further listener.
func startWithTLS(ctx context.Context, v *variant, dir string) (_ *subject, err error) {
	if !v.stores() {
		return nil, errors.New("it stores no records")
	}
	authority := authtest.NewCA(dir)
	pem := authority.Issue("server", authtest.Year).File
	s := &subject{variant: v, tls: authority.Client(), authority: authority.File}
	if s.tlsAddr, err = server.FreeAddr(); err != nil {
		return nil, err
	}
	settings := map[string]string{"kafka-listen": "SSL://" + s.tlsAddr, "tls-cert": pem, "tls-key": pem}
	if v.process == "kafka" {
		settings = map[string]string{
			"listeners": "SSL://" + s.tlsAddr, "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL",
			"ssl.keystore.type": "PEM", "ssl.keystore.location": pem,
		}
	}
	maps.Copy(settings, v.settings)
	v.settings = settings
	_, err = v.start(ctx, dir)
	return s, err
}

// reportPhase prints the latencies of the records and of the bare syncs that were due in [from, to).
func reportPhase(system, phase string, traffic, syncs samples, from, to time.Duration) {
	live := traffic.between(from, to)
	bare := syncs.between(from, to)
	all := latenciesOf(live)
	bareAll := latenciesOf(bare)
	fmt.Printf("%-16s %-10s %4.0f s  %s  p99.9 %8.1f  max %6.0f   bare sync: p99 %6.1f  p99.9 %6.1f  max %6.0f\n",
		system, phase, (to - from).Seconds(), all, milliseconds(all.p999), milliseconds(slices.Max(live)),
		milliseconds(bareAll.p99), milliseconds(bareAll.p999), milliseconds(slices.Max(bare)))
	figure.Add(phase+", s", system, (to - from).Seconds())
	figure.Add(phase+", p99 ms", system, milliseconds(all.p99))
	figure.Add(phase+", p99.9 ms", system, milliseconds(all.p999))
	figure.Add(phase+", bare p99.9 ms", system, milliseconds(bareAll.p999))

	step := (to - from) / slicesOfAPhase
	var overTime []string
	for i := range time.Duration(slicesOfAPhase) {
		at := from + i*step
		p99 := milliseconds(latenciesOf(traffic.between(at, at+step)).p99)
		bareP99 := milliseconds(latenciesOf(syncs.between(at, at+step)).p99)
		figure.Add("p99 ms over time", system, p99)
		figure.Add("bare p99 ms over time", system, bareP99)
		overTime = append(overTime, fmt.Sprintf("%.0f/%.0f", p99, bareP99))
	}
	fmt.Println("    p99 of records/syncs over time:", strings.Join(overTime, " "))
}

// withConfigs returns the variant with further settings for its topics.
func (v *variant) withConfigs(configs map[string]string) *variant {
	changed := *v
	changed.topicConfigs = map[string]string{}
	maps.Copy(changed.topicConfigs, v.topicConfigs)
	maps.Copy(changed.topicConfigs, configs)
	return &changed
}

// startStoreProcess returns the URL of a bucket that the servers which start later can use.
func startStoreProcess(ctx context.Context, dir string) (url string, stop func(), err error) {
	if err := distantstore.AdmitNodes(dir); err != nil {
		return "", nil, err
	}
	file := filepath.Join(dir, "store.url")
	child, err := selfCommand(ctx, "store", file)
	if err != nil {
		return "", nil, err
	}
	if err := child.Start(); err != nil {
		return "", nil, err
	}
	stop = func() {
		_ = child.Process.Kill()
		_ = child.Wait()
	}
	err = await(ctx, "the store", func() (bool, error) {
		text, _ := os.ReadFile(file) // missing until the store listens
		url = string(text)
		return url != "", nil
	})
	if err != nil {
		stop()
	}
	return url, stop, err
}
