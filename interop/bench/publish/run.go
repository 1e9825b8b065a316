package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/tidemark-io/tidemark/interop/bench/figure"
	"github.com/tidemark-io/tidemark/interop/proc"
)

// A run is busy if it has lost more than these percentages of all cores' time.
const maxOthersPercent, maxStealPercent = 3, 10

// conditions describe the run of a benchmark that has run to its end.
type conditions struct {
	Commit  string // ends with "-dirty" if the tree had other changes
	Machine string
	// OthersPercent of all cores' time went to other programs, and StealPercent to other virtual machines.
	OthersPercent, StealPercent float64
}

// check returns why the figures must not be published, or nil.
func (c conditions) check() error {
	if strings.HasSuffix(c.Commit, "-dirty") {
		return errors.New("the tree had changes that were not committed")
	}
	if c.OthersPercent > maxOthersPercent || c.StealPercent > maxStealPercent {
		return fmt.Errorf("the machine was busy: other programs took %.1f%% of its cores, and other virtual machines %.1f%%", c.OthersPercent, c.StealPercent)
	}
	return nil
}

func (c conditions) isComparableTo(other conditions) bool {
	return c.Commit == other.Commit && c.Machine == other.Machine
}

func readConditions(dir, name string) (c conditions, err error) {
	text, err := os.ReadFile(filepath.Join(dir, name+".json"))
	if err == nil {
		err = json.Unmarshal(text, &c)
	}
	return c, err
}

// run writes the conditions last, so a benchmark that fails or is interrupted has none.
func run(dir, name string, command []string) error {
	c, err := presentConditions()
	if err != nil {
		return err
	}
	if earlier, err := readConditions(dir, name); err == nil && earlier.isComparableTo(c) && earlier.check() == nil {
		fmt.Printf("%s: done already\n", name)
		return nil
	}
	path := filepath.Join(dir, name)
	if err := os.RemoveAll(path + ".json"); err != nil {
		return err
	}
	output, err := os.Create(path + ".txt")
	if err != nil {
		return err
	}
	benchmark := exec.Command(command[0], command[1:]...)
	benchmark.Env = append(os.Environ(), figure.Variable+"=1")
	benchmark.Stdout, benchmark.Stderr = output, output
	began := time.Now()
	err = c.measureLoad(benchmark.Run)
	if err := errors.Join(err, output.Close()); err != nil {
		return fmt.Errorf("%s has failed, see %s: %w", name, output.Name(), err)
	}
	fmt.Printf("%s: %.0f s\n", name, time.Since(began).Seconds())
	if err := c.check(); err != nil {
		fmt.Printf("%s cannot be published: %v\n", name, err)
	}
	text, err := json.Marshal(c)
	if err != nil {
		return err
	}
	return os.WriteFile(path+".json", text, 0o644)
}

func presentConditions() (conditions, error) {
	commit, gitErr := measuredCommit()
	java, javaErr := exec.Command("java", "--version").Output()
	fs, err := procfs.NewDefaultFS()
	if err := errors.Join(gitErr, javaErr, err); err != nil {
		return conditions{}, fmt.Errorf("asking git, java and /proc: %w", err)
	}
	processors, cpuErr := fs.CPUInfo()
	memory, err := fs.Meminfo()
	if err := errors.Join(cpuErr, err); err != nil {
		return conditions{}, err
	}
	machine := fmt.Sprintf("%d cores of %s, %.0f GiB of memory, Linux, %s and Java %s",
		runtime.NumCPU(), processors[0].ModelName, float64(*memory.MemTotalBytes)/(1<<30), runtime.Version(), strings.Fields(string(java))[1])
	return conditions{Commit: commit, Machine: machine}, nil
}

// measuredCommit returns the last commit that changed the product. So writing the pages does not outdate their figures, and a fix to
// one benchmark does not outdate the others. Only changes of the documentation may be uncommitted.
func measuredCommit() (string, error) {
	code := []string{"--", ":/", ":/!docs", ":/!*.md", ":/!bench/tables.tmpl"}
	product := slices.Concat(code, []string{":/!bench", ":/!interop", ":/!internal/testing", ":/!*_test.go"})
	commit, logErr := exec.Command("git", append([]string{"log", "-1", "--pretty=format:%h"}, product...)...).Output()
	changes, statusErr := exec.Command("git", append([]string{"status", "--porcelain"}, code...)...).Output()
	if len(changes) > 0 {
		commit = append(commit, "-dirty"...)
	}
	return string(commit), errors.Join(logErr, statusErr)
}

// measureLoad notes what else takes the cores during some work of this process and its descendants.
func (c *conditions) measureLoad(work func() error) error {
	// The workers of a killed server then stay descendants.
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		return err
	}
	began := time.Now()
	othersBefore, stealBefore, err := lostSeconds()
	if err != nil {
		return err
	}
	if err := work(); err != nil {
		return err
	}
	others, steal, err := lostSeconds()
	available := time.Since(began).Seconds() * float64(runtime.NumCPU())
	c.OthersPercent = 100 * max(others-othersBefore, 0) / available
	c.StealPercent = 100 * (steal - stealBefore) / available
	return err
}

// lostSeconds returns the CPU time so far of other programs and of other virtual machines. The kernel's threads are no descendants of
// process 1, and do not count, since they write a benchmark's files.
func lostSeconds() (others, steal float64, _ error) {
	all, allErr := proc.TreeCPU(1)
	own, ownErr := proc.TreeCPU(os.Getpid())
	fs, err := procfs.NewDefaultFS()
	if err := errors.Join(allErr, ownErr, err); err != nil {
		return 0, 0, err
	}
	stat, err := fs.Stat()
	return (all - own).Seconds(), stat.CPUTotal.Steal, err
}
