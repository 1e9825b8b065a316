// Command publish records the conditions of benchmarks, and writes their figures into the documentation. bench/all.sh calls it from
// the top of the repository. It needs Linux.
//
//	publish run DIR NAME COMMAND...   writes DIR/NAME.txt and DIR/NAME.json, unless this commit already has an undisturbed run there
//	publish write DIR [SECTION...]    fills in the sections of bench/tables.tmpl, or only those named, and draws their charts
package main

import (
	"errors"
	"fmt"
	"os"
)

func main() {
	var err error
	switch args := os.Args[1:]; {
	case len(args) >= 4 && args[0] == "run":
		err = run(args[1], args[2], args[3:])
	case len(args) >= 2 && args[0] == "write":
		err = write(args[1], ".", args[2:]...)
	default:
		err = errors.New("usage: publish run DIR NAME COMMAND... | publish write DIR [SECTION...]")
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
