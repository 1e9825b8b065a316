package main

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
)

const (
	passed  = "passed"
	failed  = "failed"
	skipped = "skipped"
	notRun  = "not run"
)

// maxMinutes is how long a shard may take on two idle cores. A slower one is reported, but passes, since the machine may be busy.
const maxMinutes = 15

// outcome is the saved result of a shard's last run.
type outcome struct {
	Result  string
	Version string
	Seed    string
	Minutes float64  // without installing the peers
	Notes   []string // what failed, and what was skipped with its reason
}

// treeVersion returns the commit, followed by a hash of the uncommitted changes if there are any.
func treeVersion() (string, error) {
	const script = `
		version=$(git rev-parse --short=8 HEAD)
		changes=$(git diff --binary HEAD; git ls-files -z --others --exclude-standard | xargs -0r cksum)
		[[ -z $changes ]] || version+=+$(git hash-object --stdin <<<"$changes" | cut -c1-6)
		printf %s "$version"`
	var out strings.Builder
	if err := shell(&out, script).Run(); err != nil {
		return "", fmt.Errorf("cannot tell the commit of this tree: %s", &out)
	}
	return out.String(), nil
}

func (r *runner) isCurrent(o outcome) bool { return o.Version == r.version && o.Seed == r.seed }

// load treats an unreadable result as none, so that its shard runs again.
func (r *runner) load(s *shard) outcome {
	var o outcome
	text, err := os.ReadFile(r.file(s, ".json"))
	if err != nil || json.Unmarshal(text, &o) != nil {
		return outcome{Result: notRun}
	}
	return o
}

func (r *runner) save(s *shard, o outcome) error {
	text, err := json.Marshal(o)
	if err != nil {
		return err
	}
	return os.WriteFile(r.file(s, ".json"), text, 0o644)
}

// printResults prints the last result of each shard. It fails unless all have passed on this tree.
func (r *runner) printResults(shards []*shard) error {
	printf(r.out, "\n%-22s %-8s %7s %9s  %s\n", "shard", "result", "minutes", "seed", "commit")
	open := 0
	for _, s := range shards {
		o := r.load(s)
		if o.Result != passed || !r.isCurrent(o) {
			open++
		}
		if o.Result == notRun {
			printf(r.out, "%-22s %s\n", s.Name, o.Result)
			continue
		}
		printf(r.out, "%-22s %-8s %7.1f %9s  %s\n", s.Name, o.Result, o.Minutes, o.Seed, o.Version)
		for _, note := range o.Notes {
			printf(r.out, "    %s\n", note)
		}
		if o.Result == failed {
			printf(r.out, "    The output is in %s\n", r.file(s, ".log"))
		}
		if o.Minutes > maxMinutes && !r.nightly {
			printf(r.out, "    It took over %d minutes. Split it, unless the machine was busy or its caches were empty.\n", maxMinutes)
		}
	}
	if open > 0 {
		return fmt.Errorf("%d of %d shards have not passed on %s with seed %s", open, len(shards), r.version, r.seed)
	}
	return nil
}
