package distantstore

import (
	"bytes"
	"io"
	"math"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"time"
)

// The long tail of S3's PUTs. docs/benchmarks.md names the sources of these figures.
const (
	// StragglerEvery is the number of PUTs of which one takes stragglerTime.
	StragglerEvery = 1000
	stragglerTime  = 5 * time.Second
	// tailSigma is the standard deviation of the logarithm of the other PUTs' times.
	tailSigma = 0.29
)

// tail draws the times of a WAL's PUTs. The stragglers come at fixed positions, so that two runs have equally many.
type tail struct {
	median time.Duration

	mu     sync.Mutex
	random *rand.Rand
	puts   int
}

func (t *tail) next() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.puts++
	if t.puts%StragglerEvery == StragglerEvery/4 {
		return stragglerTime
	}
	return time.Duration(float64(t.median) * math.Exp(tailSigma*t.random.NormFloat64()))
}

// AddTail makes the PUTs of a WAL take varying times around the store's delay, before they take effect. Call it before any request.
func (s *Store) AddTail() {
	s.tail = &tail{median: s.delay, random: rand.New(rand.NewPCG(1, 1))}
}

// serveWithTail reports whether it has answered the request.
func (s *Store) serveWithTail(w http.ResponseWriter, r *http.Request) bool {
	if s.tail == nil || r.Method != http.MethodPut || !strings.Contains(r.URL.Path, "/wal/") {
		return false
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return true // the client has left
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	time.Sleep(s.tail.next())
	s.bucket.Another().ServeHTTP(w, r) // which has no delay
	return true
}
