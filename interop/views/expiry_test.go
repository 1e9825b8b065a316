package views

import (
	"bufio"
	"bytes"
	"cmp"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/interop/server"
)

// serverLog is safe for concurrent use.
type serverLog struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *serverLog) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(line)
}

func (l *serverLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// VIEW_STEPS sets the number of steps. Each lets rows expire, and every second one cuts the power.
func TestViewsEqualTheirQueriesWhileRowsExpireThroughKills(t *testing.T) {
	install, err := server.Installed()
	require.NoError(t, err)
	for _, layout := range []string{"buckets", "partitions", "lake"} {
		t.Run(layout, func(t *testing.T) {
			var nowMs atomic.Int64
			nowMs.Store(time.Now().UnixMilli())
			var log serverLog
			m := nodetest.New(t)
			m.Config.Now = func() time.Time { return time.UnixMilli(nowMs.Load()) }
			m.Config.Log = slog.New(slog.NewTextHandler(&log, nil))
			m.Config.Tables.Flight.Listen = nodetest.FreePort()
			m.Config.SQL.Python = install.Path("venv", "bin", "python")
			m.Start()

			seed := sweep.Seed(t)
			steps := cmp.Or(os.Getenv("VIEW_STEPS"), "5")
			script := install.Python("views/expiry.py", fmt.Sprint(seed), steps, layout, m.Addr(), m.Config.Tables.Flight.Listen, m.HTTPAddr())
			script.Env = append(script.Environ(), "PYTHONPATH="+filepath.Join(install.Root(), "python", "src"), "PYTHONDONTWRITEBYTECODE=1")
			var stderr bytes.Buffer
			script.Stderr = &stderr
			answers, err := script.StdinPipe()
			require.NoError(t, err)
			requests, err := script.StdoutPipe()
			require.NoError(t, err)
			require.NoError(t, script.Start())
			defer func() { _ = script.Process.Kill() }()
			for lines := bufio.NewScanner(requests); lines.Scan(); {
				var request string
				var number int64
				_, err := fmt.Sscan(lines.Text(), &request, &number)
				require.NoError(t, err)
				if request == "pass" {
					nowMs.Add(number * time.Second.Milliseconds())
				} else {
					m.CutPower(nodetest.Cut{Seed: uint64(number), Keep: 0.5})
					m.Start()
				}
				_, _ = fmt.Fprintln(answers, "done") // Wait has the reason of a failure
			}
			require.NoError(t, script.Wait(), "seed %d\n%s\n%s", seed, &stderr, &log)
			require.NotRegexp(t, `view=default\.(v_totals|v_with|v_flat|v_having|e_\w+) because=.*(lost old rows|partition)`, log.String())
		})
	}
}
