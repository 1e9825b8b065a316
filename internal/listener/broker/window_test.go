package broker

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// blockedShare runs a client against a log that writes every 250 ms, or every 50 ms for a blocked writer, and whose PUTs take 30 ms.
// The client has at most size writes unanswered, and pauses before each. It returns the share of the PUTs that were expedited.
func blockedShare(size int, pause func() time.Duration) float64 {
	const put = 30 * time.Millisecond
	var (
		w               window
		start           = time.Unix(1, 0)
		lastPut         time.Duration
		next            time.Duration   // when the client sends, unless its window is full
		answers         []time.Duration // of the writes in PUTs
		open            int             // writes that wait for a PUT
		isBlocked       bool
		puts, expedited int
	)
	for now := time.Duration(0); now < 10*time.Minute; now += time.Millisecond {
		for len(answers) > 0 && answers[0] <= now {
			if open+len(answers) == size {
				next = now + pause()
			}
			answers = answers[1:]
			w.answered(start.Add(now))
		}
		for now >= next && open+len(answers) < size {
			isBlocked = w.sent(start.Add(now)).isFull || isBlocked
			open++
			next = now + pause()
		}
		isEarly := now < lastPut+250*time.Millisecond
		if open == 0 || now < lastPut+50*time.Millisecond || (isEarly && !isBlocked) {
			continue
		}
		for range open {
			answers = append(answers, now+put)
		}
		puts++
		if isEarly {
			expedited++
		}
		lastPut, open, isBlocked = now, 0, false
	}
	return float64(expedited) / float64(puts)
}

func TestAConnectionThatWaitsForItsAnswersIsBlockedAndNoOther(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	fixed := func(ms time.Duration) func() time.Duration {
		return func() time.Duration { return ms * time.Millisecond }
	}
	around := func(ms float64) func() time.Duration {
		return func() time.Duration { return time.Duration(random.ExpFloat64() * ms * float64(time.Millisecond)) }
	}
	const unlimited = 1 << 20
	for name, c := range map[string]struct {
		size        int
		pause       func() time.Duration
		least, most float64
	}{
		"one at a time":             {1, fixed(0), 0.99, 1},
		"one at a time, with work":  {1, around(15), 0.95, 1},
		"three at a time":           {3, fixed(1), 0.99, 1},
		"a commit every second":     {1, fixed(1000), 0, 0},
		"a hundred a second":        {unlimited, fixed(10), 0, 0},
		"ten a second":              {unlimited, fixed(100), 0, 0},
		"a hundred a second, mixed": {unlimited, around(10), 0, 0.03},
		"ten a second, mixed":       {unlimited, around(100), 0, 0.1},
		"one a second, mixed":       {unlimited, around(1000), 0, 0.1},
	} {
		share := blockedShare(c.size, c.pause)
		t.Logf("%s: %.3f", name, share)
		require.GreaterOrEqual(t, share, c.least, name)
		require.LessOrEqual(t, share, c.most, name)
	}
}
