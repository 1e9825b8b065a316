// Command timing reads the output of `go test -json`, and prints each package's result as it ends. Then it lists the slowest tests
// and packages, and last the output of whatever failed. It exits with 1 if anything failed.
//
// Processor time is known for the packages that ran with -exec scripts/timed-exec.sh.
package main

import (
	"flag"
	"fmt"
	"os"
)

func main() {
	tests := flag.Int("tests", 40, "how many of the slowest tests to list")
	verbose := flag.String("verbose", "", "a package, by the last element of its path, whose output is printed even if it passes")
	flag.Parse()
	r := newReport(os.Stdout, *verbose)
	if err := r.read(os.Stdin); err != nil {
		fmt.Fprintln(os.Stderr, "timing:", err)
		os.Exit(1)
	}
	r.printTimes(*tests)
	if failures := r.failures(); failures != "" {
		fmt.Print("\n", failures)
		os.Exit(1)
	}
}
