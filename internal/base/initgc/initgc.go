// Package initgc suspends garbage collection while a program's packages are initialised. The linked libraries build some
// megabytes of tables then, and collecting meanwhile costs a third of the start's CPU time.
//
// Only a main package may import it, and must call [Resume] first thing. Go initialises packages in the order of their paths as
// their imports allow, so this one runs early as long as it imports nothing more.
package initgc

import "runtime/debug"

// percent is what GOGC asked for.
var percent = debug.SetGCPercent(-1)

// Resume restores the collector's setting.
func Resume() {
	debug.SetGCPercent(percent)
}
