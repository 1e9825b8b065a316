// Command verify runs the shards of tests that scripts/shards.yaml defines, and keeps their results in .verify. The Makefile calls
// it from the top of the repository.
//
//	verify [-nightly] [-again] [SHARD...]
//	verify [-nightly] -results [SHARD...]
//	verify -names
//	verify -ci
//
// A name such as capture also stands for the shards capture-*. The exit code is 0 only if every shard has passed on this tree.
package main

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"time"
)

func main() {
	if err := execute(os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "verify:", err)
		os.Exit(1)
	}
}

func execute(args []string, out io.Writer) error {
	flags := flag.NewFlagSet("verify", flag.ExitOnError)
	nightly := flags.Bool("nightly", false, "use the larger counts, and a new seed each day")
	again := flags.Bool("again", false, "also run the shards that have passed on this tree")
	results := flags.Bool("results", false, "only print the last result of each shard")
	names := flags.Bool("names", false, "only print the names of the shards, as JSON")
	ci := flags.Bool("ci", false, "run the tests that check each change, and list those that are left to the shards")
	if err := flags.Parse(args); err != nil {
		return err
	}
	p, err := readPlan()
	if err != nil {
		return err
	}
	shards, err := p.choose(flags.Args())
	if err != nil {
		return err
	}

	r := runner{plan: p, out: out, dir: ".verify", seed: "1", nightly: *nightly}
	if r.nightly {
		r.dir = filepath.Join(r.dir, "nightly")
		r.seed = seedOfDay(time.Now())
	}
	r.seed = cmp.Or(os.Getenv("TEST_SEED"), r.seed)
	switch {
	case *names:
		return json.NewEncoder(out).Encode(namesOf(shards))
	case *ci:
		return r.runCI()
	}

	r.version, err = treeVersion()
	if err != nil {
		return err
	}
	if !*results {
		if err := r.runShards(shards, *again); err != nil {
			return err
		}
	}
	return r.printResults(shards)
}

// seedOfDay is a hash of the date. Sweeps count up from their seed, so the date itself would repeat the cases of the day before.
func seedOfDay(now time.Time) string {
	hash := crc32.ChecksumIEEE([]byte(now.UTC().Format(time.DateOnly)))
	return fmt.Sprint(1e8 + hash%9e8)
}

func printf(out io.Writer, format string, args ...any) {
	_, _ = fmt.Fprintf(out, format, args...) // the exit code does not depend on it
}
