// Package tablejob has what ingestions, captures, views and rebuilds need of their node, and tells which of their failures pass by
// themselves. Package jobrecord stores their records, and package jobs runs, lists and changes them.
//
// A user's change first catches up with the metadata, and fails if it cannot, whereas describing an ingestion or a capture goes on
// with what the node knows. A failure is reported late if it is known to be transient. Views and rebuilds adapt their next attempt
// to more causes, so they report at once only what needs a user.
package tablejob

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/auditlog"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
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

// Conflict returns a [jobrecord.Conflict] of the kind Aborted.
func Conflict(text string) error {
	return jobrecord.Conflict(tableservice.Errorf(tableservice.Aborted, "%s", text))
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

// longFailure is how long a failure that may pass has to last before it needs a person.
const longFailure = 5 * time.Minute

// NeedsPerson reports whether a job's failure will probably not end by itself, so that reads of its tables must fail.
func NeedsPerson(job *supervisor.Job, f supervisor.Failure) bool {
	return !IsTransient(f.Err) || job.Now().Sub(f.Since) >= longFailure
}

type lastingError struct{ error }

func (l lastingError) Unwrap() error { return l.error }

// Lasting marks an error that a retry does not mend. Its text and its kind stay.
func Lasting(err error) error { return lastingError{err} }
