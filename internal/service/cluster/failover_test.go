package cluster

import (
	"context"
	"fmt"
	"io"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
)

func TestAProcessHasExitedOnlyIfItRefusesAfterItWasReached(t *testing.T) {
	refused := fmt.Errorf("node 2: %w", syscall.ECONNREFUSED)
	for name, c := range map[string]struct {
		attempts []error // nil is a connection that was made, and broke
		exited   string  // the attempt whose process is returned
	}{
		"killed":                 {attempts: []error{nil, refused}, exited: "0"},
		"accepted while exiting": {attempts: []error{nil, io.EOF, syscall.ECONNRESET, refused}, exited: "0"},
		"closed for being idle":  {attempts: []error{nil, nil, nil, refused}, exited: "2"},
		"never reached":          {attempts: []error{refused, io.EOF, refused}},
		"starved or cut off":     {attempts: []error{nil, context.DeadlineExceeded, syscall.EHOSTUNREACH, syscall.EMFILE}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				attempt := -1
				process, err := awaitExit(ctx, func(context.Context) (meta.Live, error) {
					attempt++
					if attempt == len(c.attempts) {
						cancel()
						return meta.Live{}, ctx.Err()
					}
					return meta.Live{Incarnation: fmt.Sprint(attempt)}, c.attempts[attempt]
				})
				require.Equal(t, c.exited, process.Incarnation)
				require.Equal(t, c.exited != "", err == nil)
			})
		})
	}
}
