// Command security measures what security costs, in one run: TLS beside Apache Kafka, 10,000 ACLs beside one, and how closely
// quotas hold. It prints a Markdown table. Neither server syncs its log.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/interop/bench/driver"
	"github.com/tidemark-io/tidemark/interop/server"
)

var (
	parts     = flag.String("parts", "tls,acls,quotas", "what to measure")
	mebibytes = flag.Int("mib", 512, "MiB in each round over TLS")
	warmUp    = flag.Int("warm-up", 5, "rounds that are not counted, for Kafka's JIT")
	rounds    = flag.Int("rounds", 5, "rounds of which the median counts")
	quotaTime = flag.Duration("quota-time", 8*time.Second, "how long each quota is measured")
)

func main() {
	flag.Parse()
	if err := driver.With(run); err != nil {
		log.Fatal(err)
	}
}

type bench struct {
	env  driver.Env
	ours *server.Secured
}

func run(env driver.Env) (err error) {
	ctx := context.Background()
	b := bench{env: env}
	if b.ours, err = server.StartSecuredTidemark(ctx, b.env.Binary, b.env.Dir, "--topic-default", "tidemark.flush=os"); err != nil {
		return err
	}
	defer func() { _ = b.ours.Kill() }()
	if err := b.administer(b.ours, allowBench); err != nil {
		return err
	}
	fmt.Println("| measure | Tidemark | reference | ratio |\n|---|--:|--:|--:|")
	for name := range strings.SplitSeq(*parts, ",") {
		part := map[string]func(context.Context) error{"tls": b.tls, "acls": b.acls, "quotas": b.quotas}[name]
		if part == nil {
			return fmt.Errorf("unknown part %q", name)
		}
		if err := part(ctx); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

const allowBench = "acl allow bench all --topic bench-*"

func (b *bench) administer(s *server.Secured, command string) error {
	out, err := exec.Command(b.env.Binary, append(strings.Fields(command), "--server", s.Addr())...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

// report prints the medians of two series.
func report(what string, ours, reference []sample) {
	for i, name := range sampleNames {
		median := func(all []sample) float64 {
			var values []float64
			for _, s := range all {
				values = append(values, s[i])
			}
			slices.Sort(values)
			return values[len(values)/2]
		}
		if a, b := median(ours), median(reference); b > 0 {
			fmt.Printf("| %s: %s | %.2f | %.2f | %.3f |\n", what, name, a, b, a/b)
		}
	}
}

// compare alternates between two measurements, so that drift of the machine affects both.
func compare(what string, skip, rounds int, sides ...func() (sample, error)) error {
	var samples [2][]sample
	for range skip + rounds {
		for i, side := range sides {
			s, err := side()
			if err != nil {
				return err
			}
			samples[i] = append(samples[i], s)
		}
	}
	report(what, samples[0][skip:], samples[1][skip:])
	return nil
}

func (b *bench) tls(ctx context.Context) error {
	dir := filepath.Join(b.env.Dir, "kafka")
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	kafka, err := server.StartSecuredKafka(ctx, b.env.Install, dir)
	if err != nil {
		return err
	}
	defer func() { _ = kafka.Kill() }()
	if err := b.administer(kafka, allowBench); err != nil {
		return err
	}
	w := workload{records: *mebibytes << 10, batchBytes: 1_000_000}
	return compare("TLS beside Kafka", *warmUp, *rounds,
		func() (sample, error) { return w.run(ctx, b.ours) }, func() (sample, error) { return w.run(ctx, kafka) })
}

// acls uses small batches, so that there are many decisions. All ACLs are the client's own, and half of them are prefixes.
func (b *bench) acls(ctx context.Context) error {
	var topics strings.Builder
	for i := range 5000 {
		fmt.Fprintf(&topics, " --topic t%d,p%d*", i, i)
	}
	var sides []func() (sample, error)
	for _, rules := range []string{"acl allow bench write" + topics.String(), allowBench} {
		dir, err := os.MkdirTemp(b.env.Dir, "acls")
		if err != nil {
			return err
		}
		s, err := server.StartSecuredTidemark(ctx, b.env.Binary, dir, "--topic-default", "tidemark.flush=os")
		if err != nil {
			return err
		}
		defer func() { _ = s.Kill() }()
		if err := errors.Join(b.administer(s, allowBench), b.administer(s, rules)); err != nil {
			return err
		}
		sides = append(sides, func() (sample, error) { return workload{records: 16 << 10, batchBytes: 16 << 10}.run(ctx, s) })
	}
	// Many short rounds, because the machine drifts by more than the difference within seconds.
	return compare("10,000 ACLs beside one", 3, *rounds*20, sides...)
}

func (b *bench) quotas(ctx context.Context) error {
	const limit = 8 // MiB/s
	if err := b.administer(b.ours, fmt.Sprintf("quota set bench --produce %dMiB --fetch %[1]dMiB", limit)); err != nil {
		return err
	}
	const burst = limit << 10 // records of the first second, which pass at once
	got, err := workload{records: burst + int(quotaTime.Seconds()*burst), uncounted: burst, batchBytes: 64 << 10}.run(ctx, b.ours)
	if err != nil {
		return err
	}
	report("sustained rate beside its quota", []sample{got}, []sample{{produceRate: limit, consumeRate: limit}})
	return b.administer(b.ours, "quota delete bench")
}
