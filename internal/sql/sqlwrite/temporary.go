package sqlwrite

import (
	"context"
	"errors"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// TemporaryTables are ordinary tables in a database that one session owns; see [auth.Temporary]. The database is created with its first table.
type TemporaryTables struct {
	// Database is never used by another session.
	Database string
	// Owner is the session with which to run statements on them.
	Owner   *auth.Session
	service *Service
}

// OpenTemporary lets a session, which may be nil, create temporary tables. The caller must close the result.
func (s *Service) OpenTemporary(session *auth.Session) (*TemporaryTables, error) {
	if err := session.AuthorizeCreate(auth.TemporaryTables); err != nil {
		return nil, err
	}
	database := auth.NewTemporaryDatabase(s.o.Names.node, s.o.Names.process)
	s.openTemporary.Store(database, struct{}{})
	return &TemporaryTables{Database: database, Owner: session.WithTemporary(database), service: s}, nil
}

// Names returns the names of the tables, without the database.
func (t *TemporaryTables) Names() []string {
	names := t.service.o.Catalog.Names(t.Database)
	for i, full := range names {
		_, names[i] = protocol.SplitName(full)
	}
	return names
}

// Drop removes all the tables. The session may create others.
func (t *TemporaryTables) Drop(ctx context.Context) error {
	return t.service.dropTemporary(ctx, t.Database)
}

// Close drops the tables. If that fails, [Service.DropAbandoned] does it later.
func (t *TemporaryTables) Close(ctx context.Context) {
	if err := t.Drop(ctx); err != nil {
		t.service.o.Log.Warn("cannot drop the temporary tables of a session yet", "database", t.Database, "error", err)
	}
	t.service.openTemporary.Delete(t.Database)
}

func (s *Service) dropTemporary(ctx context.Context, database string) error {
	ctx, cancel := context.WithTimeout(ctx, tableservice.CallTimeout)
	defer cancel()
	for _, name := range s.o.Catalog.Names(database) {
		t, err := s.o.Catalog.Table(name)
		if err == nil {
			err = s.o.Catalog.Drop(ctx, t)
		}
		if err != nil && !isMissing(err) {
			return err
		}
	}
	if err := s.o.Catalog.DropDatabase(ctx, database); !isMissing(err) {
		return err
	}
	return nil
}

// dropEndedTemporary drops the temporary tables whose sessions have ended.
func (s *Service) dropEndedTemporary(ctx context.Context, view *meta.State) (err error) {
	for _, database := range s.o.Catalog.DatabasesWithPrefix(view, auth.TemporaryPrefix) {
		if t, isTemporary := auth.TemporaryOf(database); isTemporary && s.hasEnded(view, t) {
			err = errors.Join(err, s.dropTemporary(ctx, database))
		}
	}
	return err
}

// hasEnded takes a database of the view. Its session was opened before it was created, and a closed one is never opened again.
func (s *Service) hasEnded(view *meta.State, t auth.Temporary) bool {
	switch {
	case t.Node != s.o.Names.node:
		_, isMember := view.Broker(t.Node)
		return !isMember
	case t.Process != s.o.Names.process:
		return !s.isTidy.Load() // after the start, it could only be a process that has replaced this one
	}
	_, isOpen := s.openTemporary.Load(t.Database)
	return !isOpen
}
