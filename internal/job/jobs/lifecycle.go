package jobs

import (
	"context"
	"errors"
	"fmt"
)

// Definition is a caller's own copy of what users have decided about a job.
type Definition interface {
	// SetPaused changes the copy. It may return false if that leaves nothing to store.
	SetPaused(isPaused bool) (mustStore bool)
}

// Lifecycle pauses, resumes, changes and deletes the jobs of one kind. D is their definition, and S the state that a user gets back.
// Its functions must be safe for concurrent use, and take the caller's session from the context.
//
// Every action is an [Update]: it finds the definition, edits that copy, is audited, and stores the result. After a conflict it
// begins again, so the functions that it was given may be called several times.
type Lifecycle[D Definition, S any] struct {
	// Kind is a singular noun, as in "ingestion".
	Kind string
	// Find returns the definition of a job, unless the caller may not change it now.
	Find func(ctx context.Context, name string) (D, error)
	// Store durably replaces the definition that Find has read.
	Store func(context.Context, D) error

	// Audit logs an action, such as "pause ingestion". It is nil if the listener does that.
	Audit func(ctx context.Context, action string, d D)
	// Describe returns the state of a job. If it is nil, actions return the zero value.
	Describe func(context.Context, D) (S, error)
	// Members, if not nil, returns the names of the jobs that now belong to one. An action on that job goes on to each of them.
	Members func(D) []string
}

// Pause stops a job until it is resumed. It does not wait for the worker to end.
func (l *Lifecycle[D, S]) Pause(ctx context.Context, name string) (S, error) {
	return l.Do(ctx, "pause", name, func(ctx context.Context, d D) error {
		mustStore := d.SetPaused(true)
		if !mustStore {
			return nil
		}
		return l.Store(ctx, d)
	})
}

// Resume ends a pause, after edit has applied the options of the request. The definition is stored even if it was not paused,
// since that makes a failing job try again at once.
func (l *Lifecycle[D, S]) Resume(ctx context.Context, name string, edit func(D) error) (S, error) {
	resume := func(d D) error {
		err := edit(d)
		d.SetPaused(false)
		return err
	}
	return l.runAndDescribe(ctx, name, action[D]{verb: "resume", edit: resume, store: l.Store})
}

// Alter stores the definition as edit leaves it, unless that fails. A paused job stays paused.
func (l *Lifecycle[D, S]) Alter(ctx context.Context, name string, edit func(D) error) (S, error) {
	return l.runAndDescribe(ctx, name, action[D]{verb: "alter", edit: edit, store: l.Store})
}

// Do carries out an action, such as "replay", that has its own way to store the job.
func (l *Lifecycle[D, S]) Do(ctx context.Context, verb, name string, store func(context.Context, D) error) (S, error) {
	return l.runAndDescribe(ctx, name, action[D]{verb: verb, store: store})
}

// Delete has remove delete the keys of a job, and returns its last definition.
func (l *Lifecycle[D, S]) Delete(ctx context.Context, name string, remove func(context.Context, D) error) (D, error) {
	return l.run(ctx, name, action[D]{verb: "delete", store: remove})
}

type action[D Definition] struct {
	verb string
	// edit may be nil.
	edit  func(D) error
	store func(context.Context, D) error
}

func (l *Lifecycle[D, S]) runAndDescribe(ctx context.Context, name string, a action[D]) (state S, err error) {
	d, err := l.run(ctx, name, a)
	if err != nil || l.Describe == nil {
		return state, err
	}
	return l.Describe(ctx, d)
}

// run applies an action to a job, and then to each of its members, whatever becomes of the others.
func (l *Lifecycle[D, S]) run(ctx context.Context, name string, a action[D]) (D, error) {
	d, err := l.runOne(ctx, name, a)
	if err != nil || l.Members == nil {
		return d, err
	}
	outcomes := map[string]error{}
	for _, member := range l.Members(d) {
		_, outcomes[member] = l.runOne(ctx, member, a)
	}
	var failures []error
	for _, member := range l.Members(d) { // one that was deleted meanwhile has not failed
		if err := outcomes[member]; err != nil {
			failures = append(failures, fmt.Errorf("%s: %w", member, err))
		}
	}
	return d, errors.Join(failures...)
}

func (l *Lifecycle[D, S]) runOne(ctx context.Context, name string, a action[D]) (d D, err error) {
	edit := Edit{Store: func() error { return a.store(ctx, d) }}
	if l.Audit != nil {
		edit.Audit = func() { l.Audit(ctx, a.verb+" "+l.Kind, d) }
	}
	err = Update(func() (Edit, error) {
		d, err = l.Find(ctx, name)
		if err != nil || a.edit == nil {
			return edit, err
		}
		return edit, a.edit(d)
	})
	return d, err
}
