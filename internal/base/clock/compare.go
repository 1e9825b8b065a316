package clock

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Source is another clock.
type Source struct {
	// Name is for warnings, such as "node 2".
	Name    string
	IsStore bool
	// Read returns a time that the clock has shown during the call. Errors to match are [ErrNoClock] and [ErrDown].
	Read func(context.Context) (time.Time, error)
}

var (
	// ErrNoClock says that a source does not tell its time, like a node of an earlier release. It has no vote.
	ErrNoClock = errors.New("it does not tell its time")
	// ErrDown says that a source is known not to run.
	ErrDown = errors.New("it is down")
)

const (
	// readTimeout bounds the error of a reading too, to half of it.
	readTimeout = 10 * time.Second
	// maxUnanswered is how long a process waits for the first answer before it goes by its machine.
	maxUnanswered = 10 * time.Minute
	// jitter is by how much two readings of one clock may differ. Some stores tell whole seconds.
	jitter = 2 * time.Second
	// The store decides between equally many machines, and so against a single one.
	machineWeight, storeWeight = 2, 3
)

func (s Source) weight() int {
	if s.IsStore {
		return storeWeight
	}
	return machineWeight
}

// vote is the answer of a source.
type vote struct {
	source  Source
	reading reading
	err     error
}

func ask(ctx context.Context, s Source) vote {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	began := newReading(time.Time{})
	shown, err := s.Read(ctx)
	took := began.now().Sub(began.time)
	if err == nil && took > readTimeout { // the process was paused, for a time that the reading may lack
		err = context.DeadlineExceeded
	}
	return vote{source: s, reading: newReading(shown.Add(took / 2)), err: err}
}

// poll is one comparison. The machine's own vote is not among its votes, since that is read anew for each count.
type poll struct {
	votes []vote
	// weight is the total weight of the machine and all sources, whether they answer or not.
	weight int
	// unreachable counts the sources that may run and have not answered; down those that do not run.
	unreachable, down int
}

func (p *poll) add(v vote) {
	switch {
	case v.err == nil:
		p.votes = append(p.votes, v)
	case errors.Is(v.err, ErrNoClock):
		p.weight -= v.source.weight()
	case errors.Is(v.err, ErrDown):
		p.down++
	default:
		p.unreachable++
	}
}

// count returns the time with which the most weight agrees. The machine's own time wins a tie.
func (p *poll) count(machine time.Time) (best time.Time, support int) {
	times, weights := []time.Time{machine.Round(0)}, []int{machineWeight}
	for _, v := range p.votes {
		times = append(times, v.reading.now())
		weights = append(weights, v.source.weight())
	}
	for _, candidate := range times {
		sum := 0
		for i, other := range times {
			if agree(candidate, other) {
				sum += weights[i]
			}
		}
		if sum > support {
			best, support = candidate, sum
		}
	}
	return best, support
}

func (p *poll) isMajority(support int) bool { return 2*support > p.weight }

// Check compares the clocks if the time is not known yet. It returns as soon as a majority agrees, and at the latest when ctx
// ends or after 10 s.
func (c *Clock) Check(ctx context.Context) {
	if !c.IsKnown() {
		c.compare(ctx, true)
	}
}

func (c *Clock) compare(ctx context.Context, onlyIfUnknown bool) {
	select {
	case c.comparing <- struct{}{}:
		defer func() { <-c.comparing }()
	case <-ctx.Done():
		return
	}
	if onlyIfUnknown && c.IsKnown() {
		return
	}
	asking, cancel := context.WithCancel(ctx)
	defer cancel()
	sources := c.sources()
	answers := make(chan vote, len(sources))
	p := &poll{weight: machineWeight}
	for _, s := range sources {
		p.weight += s.weight()
		go func() { answers <- ask(asking, s) }()
	}
	for range sources {
		p.add(<-answers)
		if _, support := p.count(c.machine()); onlyIfUnknown && p.isMajority(support) {
			cancel()
		}
	}
	c.verdict.Store(c.decide(c.verdict.Load(), p))
}

// decide returns the verdict after a poll. A time that was once confirmed holds until a majority, or every clock that answers, has another.
func (c *Clock) decide(last *verdict, p *poll) *verdict {
	if len(p.votes) == 0 {
		return c.decideAlone(last, p)
	}
	machine := c.machine()
	best, support := p.count(machine)
	next := &verdict{agreed: new(newReading(best)), isOutvoted: !agree(machine, best), unknownSince: last.unknownSince}
	var dissent []string
	for _, v := range p.votes {
		if shown := v.reading.now(); !agree(shown, best) {
			dissent = append(dissent, fmt.Sprintf("%s is %s this machine", v.source.Name, Describe(shown.Sub(machine))))
			if v.source.IsStore {
				next.storeLead = shown.Sub(best)
			}
		}
	}
	slices.Sort(dissent)
	next.dissent = strings.Join(dissent, ", ")
	isUnanimous := len(dissent) == 0 && !next.isOutvoted
	next.isKnown = isUnanimous || p.isMajority(support)
	if last.agreed == nil {
		return next
	}
	if last.isKnown && !next.isKnown {
		return last
	}
	if next.isOutvoted && last.agreed.now().Sub(best).Abs() <= jitter { // or Now would step back and forth
		next.agreed = last.agreed
	}
	return next
}

// decideAlone is decide for a poll without an answer.
func (c *Clock) decideAlone(last *verdict, p *poll) *verdict {
	_, lead := c.read(last)
	hasJumped := lead != 0 && !last.isOutvoted
	isWaitOver := last.agreed == nil && time.Since(last.unknownSince) >= maxUnanswered
	switch {
	case p.unreachable+p.down == 0, isWaitOver:
		return &verdict{isKnown: true}
	case hasJumped && p.unreachable == 0: // nobody runs who could say whether the jump was a correction, as at the start of a cluster
		return &verdict{unknownSince: time.Now()}
	}
	return last
}
