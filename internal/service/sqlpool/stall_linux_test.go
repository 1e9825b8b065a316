package sqlpool

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

func TestACallerThatReadsNothingLosesItsWorkerOnlyToAStatementThatWaits(t *testing.T) {
	f := newFixture(t, Options{Workers: 2})
	f.stallTime = 0
	resume := make(chan struct{})
	ended := make(chan error)
	pids := make(chan string)
	go func() {
		ended <- f.Run(f.as("alice"), Statement{Query: "pid"}, onText(func(pid string) error {
			pids <- pid
			<-resume
			return nil
		}))
	}()
	stalled := <-pids
	f.ask("bob", "pid")
	require.DirExists(t, "/proc/"+stalled, "a worker was free")

	slot, err := f.takeSlot(t.Context(), false) // as a statement that computes
	require.NoError(t, err)
	defer f.freeSlot(slot)
	f.ask("bob", "pid")
	require.NoDirExists(t, "/proc/"+stalled)
	close(resume)
	err = <-ended
	require.ErrorContains(t, err, "the result was not read")
	require.Equal(t, tableservice.Aborted, tableservice.KindOf(err))
}
