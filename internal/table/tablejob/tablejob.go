// Package tablejob has the operations that ingestions, captures, views and rebuilds share: changing a job for a user, waiting for
// one, and telling which failures pass by themselves. Package jobrecord stores their records, and package jobs runs and lists them.
//
// A user's change, such as a pause, is audited once and repeated after a conflict. It first catches up with the metadata, and
// fails if it cannot, whereas describing an ingestion or a capture goes on with what the node knows. A failure is reported late
// if it is known to be transient. Views and rebuilds adapt their next attempt to more causes, so they report at once only what
// needs a user.
package tablejob

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/auditlog"
	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/placement/jobrecord"
	"github.com/tidemark-io/tidemark/internal/placement/supervisor"
	"github.com/tidemark-io/tidemark/internal/security"
	"github.com/tidemark-io/tidemark/internal/security/auth"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/table/tableservice"
	"github.com/tidemark-io/tidemark/meta"
)

// Identities lets a job keep the rights of its creator.
type Identities interface {
	Identify(*auth.Session) security.Identity
	SessionOf(security.Identity) *auth.Session
}

// Env is what a node gives each kind of job. Its methods are safe for concurrent use, and take the caller's session from the context.
type Env struct {
	NodeID     int32
	Meta       *meta.Log
	Catalog    *tablecatalog.Catalog
	Tables     *tableservice.Service
	Identities Identities
	// Prepare runs before a job is created. It checks the object store and raises the level of the metadata.
	Prepare func(context.Context) error
	Now     func() time.Time
	Log     *slog.Logger
}

// NoOwnerReason tells a user why [Env.Owner] finds no node.
const NoOwnerReason = "no active node has a Flight listener"

// Owner returns the node that runs the job with a name, or [supervisor.NoOwner].
func (e *Env) Owner(view *meta.State, name string) int32 {
	return supervisor.Owner(view, e.NodeID, supervisor.IngestionRank(name))
}

// AsCreator gives a context the rights of a job's creator. Each attempt needs a new one, since the session of a deleted user stays revoked.
func (e *Env) AsCreator(ctx context.Context, creator security.Identity) context.Context {
	return auth.NewContext(ctx, e.Identities.SessionOf(creator))
}

// Authorize fails unless the caller may do some operations on the table with a name, which need not exist.
func (e *Env) Authorize(ctx context.Context, table string, operations ...auth.Operation) error {
	for _, operation := range operations {
		for _, name := range e.Catalog.RightsNames(table) {
			if err := auth.Authorize(ctx, operation, auth.Topic(name)); err != nil {
				return err
			}
		}
	}
	return nil
}

// CatchUp is [jobrecord.CatchUp]. It comes before every change that a user asks for.
func (e *Env) CatchUp(ctx context.Context) error { return jobrecord.CatchUp(ctx, e.Meta) }

// TryCatchUp gives up after half a second. It is for reads, which must go on while the metadata store is unreachable.
func (e *Env) TryCatchUp(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
	defer cancel()
	_ = e.CatchUp(ctx)
}

// Expect returns a change that applies only while a key is at a version, where 0 means absent.
func Expect(key string, version uint64) *tablecatalog.Change {
	return &tablecatalog.Change{Command: meta.ChangeTables{ExpectKeys: []meta.ExpectedKey{{Key: key, Version: version}}}}
}

// Replace is [Expect] for a change that also sets the key.
func Replace(key string, version uint64, value any) *tablecatalog.Change {
	change := Expect(key, version)
	change.Command.Put = []meta.PutKv{jobrecord.Put(key, value)}
	return change
}

// Commit is [tablecatalog.Catalog.Commit] with a deadline.
func (e *Env) Commit(ctx context.Context, change *tablecatalog.Change) error {
	ctx, cancel := context.WithTimeout(ctx, tableservice.CallTimeout)
	defer cancel()
	return e.Catalog.Commit(ctx, change)
}

// Audit logs an authorized action before it is carried out, since a timeout hides the outcome. An empty detail is left out.
func (e *Env) Audit(ctx context.Context, action, name, detail string) {
	fields := []any{"action", action, "name", name}
	if detail != "" {
		fields = append(fields, "detail", detail)
	}
	auditlog.Write(e.Log, "admin action", append(fields, "user", auth.Initiator(ctx).UserName())...)
}

type conflictError struct{ error }

func (c conflictError) Unwrap() error { return c.error }

// Conflict returns an error of the kind Aborted for [jobrecord.Swap], after which [Env.Update] tries again.
func Conflict(text string) error {
	return conflictError{tableservice.Errorf(tableservice.Aborted, "%s", text)}
}

// Edit is a change of a job that is authorized, and not stored yet.
type Edit struct {
	// Name and Detail are those of the audit line.
	Name, Detail string
	// Store makes the change, on the condition that what was read for it is still current.
	Store func() error
}

// Update carries out a user's action, such as a pause. prepare checks the caller's rights and reads the job. If a worker or another
// user changes the job before the edit is stored, it is prepared again. The action is audited once.
func (e *Env) Update(ctx context.Context, action string, prepare func() (Edit, error)) error {
	for isFirst := true; ; isFirst = false {
		edit, err := prepare()
		if err != nil {
			return err
		}
		if isFirst {
			e.Audit(ctx, action, edit.Name, edit.Detail)
		}
		err = edit.Store()
		if _, isConflict := errors.AsType[conflictError](err); !isConflict && !errors.Is(err, meta.ConfigConflict) {
			return err
		}
	}
}

// Await calls check until it is done or fails: after each change of the metadata, and otherwise at the intervals of poll. If ctx ends
// first, it returns the cause.
func (e *Env) Await(ctx context.Context, poll backoff.Policy, check func() (isDone bool, err error)) error {
	for try := 0; ctx.Err() == nil || try == 0; try++ {
		changed := e.Meta.Changes()
		if isDone, err := check(); isDone || err != nil {
			return err
		}
		select {
		case <-changed:
		case <-time.After(poll.Delay(try)):
		case <-ctx.Done():
		}
	}
	return context.Cause(ctx)
}

// IsTransient reports whether an error may pass without a user, as a change of leader does, or because the next attempt adapts to a
// source that was trimmed or replaced. A job reports such an error only once it has lasted, and any other at once.
func IsTransient(err error) bool {
	if _, is := errors.AsType[lastingError](err); is {
		return false
	}
	switch tableservice.KindOf(err) {
	case tableservice.Invalid, tableservice.Denied, tableservice.Unauthenticated, tableservice.DataLoss:
		return false
	}
	return true
}

type lastingError struct{ error }

func (l lastingError) Unwrap() error { return l.error }

// Lasting marks an error that a retry does not mend. Its text and its kind stay.
func Lasting(err error) error { return lastingError{err} }
