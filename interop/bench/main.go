package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"
)

// options are the flags.
type options struct {
	servers  string        // comma-separated variants
	parts    string        // comma-separated parts
	workload string        // empty for all
	rounds   int           // measured rounds
	phase    time.Duration // how long each producing phase lasts
	warm     time.Duration // load on Kafka before the first round
	dir      string        // where servers put their data
	sustain  time.Duration // how long each latency phase lasts
	rate     int           // its records a second
	backlog  int64         // MiB for the cleaner
	fill     bool          // fill the page cache before each producing phase
	tail     bool          // consume during each producing phase
	command  string        // how this run was started, for the table's caption
}

// allParts are what a run may measure.
const allParts = "throughput,endtoend,cleaner,cold,starts"

// has reports whether a part is to be measured.
func (o options) has(part string) bool { return slices.Contains(strings.Split(o.parts, ","), part) }

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	commands := map[string]func(context.Context, []string) error{
		"groups": groupsMain, "transactions": transactionsMain, "rebalance": rebalanceMain, "flusher": flusherMain,
		"profile": profileMain, "python": pythonMain, "floor": floorMain,
		"loads": loadsMain, "sustained": sustainedMain, "store": storeMain, "reader": readerMain,
	}
	if len(os.Args) > 1 && commands[os.Args[1]] != nil {
		exitOn(commands[os.Args[1]](ctx, os.Args[2:]))
		return
	}
	var o options
	flag.StringVar(&o.servers, "servers", "tidemark,tidemark-os,kafka,kafka-flush,floor,null", "what to measure: "+strings.Join(variantNames(), ", "))
	flag.StringVar(&o.parts, "parts", allParts, "which measurements to make")
	flag.StringVar(&o.workload, "workload", "", "measure the throughput of 1k-none or 100b-lz4 alone")
	flag.IntVar(&o.rounds, "rounds", 3, "measured rounds")
	flag.DurationVar(&o.phase, "phase", 10*time.Second, "how long each producing phase lasts")
	flag.DurationVar(&o.warm, "warm", 100*time.Second, "load on Kafka before the first round; tidemark gets a tenth")
	flag.StringVar(&o.dir, "dir", os.TempDir(), "where the servers put their data")
	flag.BoolVar(&o.fill, "fill", false, "fill the page cache before each producing phase, which takes as long as the machine has free memory")
	flag.BoolVar(&o.tail, "tail", false, "let a consumer follow each producing phase, and count its cost as producing")
	flag.DurationVar(&o.sustain, "sustain", 30*time.Second, "how long each latency phase lasts")
	flag.IntVar(&o.rate, "rate", 20_000, "records a second in the latency phases")
	flag.Int64Var(&o.backlog, "backlog", 512, "MiB to compact")
	flag.Parse()
	o.command = "go -C interop run ./bench"
	flag.Visit(func(f *flag.Flag) {
		if f.Name != "dir" {
			o.command += fmt.Sprintf(" -%s=%s", f.Name, f.Value)
		}
	})
	if flag.NArg() > 0 {
		fmt.Fprintf(os.Stderr, "bench: unexpected argument %q\n", flag.Arg(0))
		os.Exit(2)
	}
	exitOn(run(ctx, o))
}

// exitOn ends the program if there is an error.
func exitOn(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// run starts the servers, warms them, measures, and writes the tables.
func run(ctx context.Context, o options) error {
	dir, err := os.MkdirTemp(o.dir, "tidemark-bench-")
	if err != nil {
		return fmt.Errorf("bench: %w", err)
	}
	defer os.RemoveAll(dir)
	if o.has("throughput") || o.has("endtoend") || o.has("cleaner") || o.has("cold") {
		if err := underLoad(ctx, o, dir); err != nil {
			return err
		}
	}
	if !o.has("starts") {
		return nil
	}
	table, err := starts(ctx, startKinds(o), o.rounds, dir)
	if err != nil {
		return err
	}
	printTable(o, table)
	return nil
}

// printTable prints a table below the command that has measured it.
func printTable(o options, table string) { fmt.Printf("\n`%s`.\n\n%s", o.command, table) }

// startKinds are the servers whose starts are measured.
func startKinds(o options) []startsOf {
	var kinds []startsOf
	for name := range strings.SplitSeq(o.servers, ",") {
		if v, err := describe(name); err == nil && v.stores() && len(v.topicConfigs) == 0 {
			kinds = append(kinds, startsOf{kind: v.process, title: v.title})
		}
	}
	return kinds
}

// underLoad measures what is measured on servers that run and are warm, and writes the tables.
func underLoad(ctx context.Context, o options, dir string) error {
	variants, stop, err := startVariants(ctx, strings.Split(o.servers, ","), dir)
	defer stop()
	if err != nil {
		return err
	}
	for _, v := range variants {
		if err := warmFor(ctx, o, v); err != nil {
			return err
		}
	}
	for _, part := range []struct {
		name string
		run  func() (string, error)
	}{
		{"throughput", func() (string, error) { return throughput(ctx, o, variants, dir) }},
		{"endtoend", func() (string, error) { return endToEnd(ctx, o, variants, dir) }},
		{"cleaner", func() (string, error) { return cleanerRates(ctx, o, variants) }},
		{"cold", func() (string, error) { return cold(ctx, variants, o.rounds, o.phase) }},
	} {
		if !o.has(part.name) {
			continue
		}
		table, err := part.run()
		if err != nil {
			return err
		}
		printTable(o, table)
	}
	return nil
}

// warmFor shares a server's warm-up between the small requests of the latency phases and the large ones of the other parts.
func warmFor(ctx context.Context, o options, v *variant) error {
	bulk := v.warmth(o.warm)
	if small := bulk; o.has("endtoend") && v.stores() && bulk > 0 {
		if o.has("throughput") || o.has("cold") {
			small /= 2
		}
		bulk -= small
		if _, err := sustain(ctx, v, "warm-"+v.name, o.rate, small); err != nil {
			return err
		}
	}
	return warm(ctx, v, bulk)
}

// throughput measures producing and consuming.
func throughput(ctx context.Context, o options, variants []*variant, dir string) (string, error) {
	var cache *pageCache
	if o.fill {
		var err error
		if cache, err = newPageCache(dir); err != nil {
			return "", err
		}
		defer cache.close()
	}
	results := &results{phase: o.phase, warm: o.warm}
	var disk []phase
	for round := range o.rounds {
		bare, err := directBandwidth(ctx, dir, o.phase)
		if err != nil {
			return "", err
		}
		disk = append(disk, bare)
		for _, w := range workloads {
			if !strings.Contains(w.slug, o.workload) {
				continue
			}
			w.isFollowed = o.tail
			for _, partitions := range spreads {
				for i := range variants {
					v := variants[i]
					if round%2 == 1 {
						v = variants[len(variants)-1-i]
					}
					topic := fmt.Sprintf("bench-%s-%d-%s-%d", v.name, round, w.slug, partitions)
					produced, consumed, err := measure(ctx, v, cache, w, partitions, o.phase, topic)
					if err != nil {
						return "", err
					}
					fmt.Printf("round %d  %-12s %-20s %2d partitions  produce %s  consume %s\n",
						round+1, v.name, w.name, partitions, produced, consumed)
					results.add(v, w, partitions, produced, consumed)
				}
			}
		}
	}
	limit := fmt.Sprintf("\nThe disk takes %s KiB/s in synced direct writes of 8 MiB.\n", spreadOf(disk, phase.perSecond).counts())
	return results.table() + limit, nil
}
