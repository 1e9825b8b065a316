package compat

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// The release closes one store, and leaves the other as a kill does.
func TestReleasedStoresOfTheTabletLibraryOpenWhole(t *testing.T) {
	program := current.build(t, "tablets")
	endings := []string{"close", "exit"}
	scenario{name: "tablets", first: "0.7.0", variants: []variant{killed}}.run(t, func(t *testing.T, u *upgrade) {
		u.inRelease(func() {
			released := u.released.build(t, "tablets")
			for _, ending := range endings {
				current.run(t, released, u.path(ending), "create", "close")
				u.note(ending, current.run(t, released, u.path(ending), "extend", "print", ending))
			}
		})
		for _, ending := range endings {
			store := u.path(ending)
			require.Equal(t, []string{"log"}, kindsWithPlanes(t, store))
			for _, want := range []string{"rides 10 602 602", "601 +A 601 city6 601", "1 -U", "3 -D"} {
				require.Contains(t, u.noted(ending), want)
			}
			current.run(t, current.binary, "check", "--deep", "--store", "file://"+store)
			require.Equal(t, u.noted(ending), current.run(t, program, store, "print", "close"), ending)
			require.Equal(t, "0 true\n600 true\n602 false\n604 false\n", current.run(t, program, store, "retry", "close"), ending)
			current.run(t, current.binary, "check", "--deep", "--store", "file://"+store)
		}
	})
}
