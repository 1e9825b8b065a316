package supervisor

import "context"

// suspension is the state between [Job.Suspend] and the next run of the worker. Job.mu guards it.
type suspension struct {
	requested, resumed bool
	// restart is set once the worker has returned.
	restart func()
}

// Suspend lets a worker wait without a goroutine, of which thousands would take much memory. The worker calls it and then returns
// nil, and is run again after the next call of [Job.Resume].
func (j *Job) Suspend() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.suspension = suspension{requested: true}
}

// Resume runs a suspended worker again, and does nothing to any other. It does not block.
func (j *Job) Resume() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.suspension.resumed = true
	j.restartIfResumedLocked()
}

// park reports whether a worker that has returned is suspended. If so, restart is called when it is resumed.
func (j *Job) park(ctx context.Context, restart func()) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	if !j.suspension.requested {
		return false
	}
	j.suspension.restart = restart
	j.suspension.resumed = j.suspension.resumed || ctx.Err() != nil
	j.restartIfResumedLocked()
	return true
}

func (j *Job) restartIfResumedLocked() {
	if s := j.suspension; s.resumed && s.restart != nil {
		j.suspension = suspension{}
		s.restart()
	}
}
