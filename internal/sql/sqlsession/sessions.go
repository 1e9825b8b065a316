package sqlsession

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"iter"
	"math"
	mathrand "math/rand/v2"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/budget"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/quota"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/sql/sqlserver"
)

// Options configure [New].
type Options struct {
	SQL    *sqlserver.Server
	Tables *tableservice.Service
	Quotas *quota.Limiter
	// StatementMemory bounds what all sessions have prepared or bound, and ResultMemory the queries that are being read. A nil budget
	// is no bound. A session can wait for one budget while it holds some of another, so every wait has a deadline.
	StatementMemory, ResultMemory *budget.Budget
	// PostgresSemantics is the value of postgres_semantics with which a session begins.
	PostgresSemantics bool
	// Version is the version of Tidemark.
	Version string
}

// Sessions has the open sessions of a node, by their ids. It is safe for concurrent use.
type Sessions struct {
	o Options

	mu     sync.Mutex
	byID   map[uint32]*Session
	lastID uint32
}

// New returns an empty set of sessions.
func New(o Options) *Sessions {
	// With the same first id everywhere, pg_cancel_backend on the wrong node would find another session.
	return &Sessions{o: o, byID: map[uint32]*Session{}, lastID: mathrand.Uint32N(math.MaxInt32)}
}

// Login is what a listener knows of a client that has logged in.
type Login struct {
	// Identity is nil if the listener checks no rights.
	Identity   *auth.Session
	User, Host string
	// Settings yields the name and value of each that the client has asked for. A later one replaces an earlier.
	Settings iter.Seq2[string, string]
	// SecretBytes is the length of the secret in the session's key.
	SecretBytes int
}

// Open returns a session whose statements end with life. The caller must close it. It fails if a setting is refused.
func (s *Sessions) Open(life context.Context, client Client, login Login) (_ *Session, err error) {
	c := &Session{
		o: &s.o, sessions: s, client: client, life: life, identity: login.Identity, user: login.User,
		statements: map[string]*statement{}, portals: map[string]*portal{}, kept: Reservation{Budget: s.o.StatementMemory},
	}
	c.settings = defaultSettings(c.user, c.o)
	for name, value := range login.Settings {
		if c.settings, err = c.settings.with(name, value); err != nil {
			return nil, err
		}
	}
	c.initial = c.settings
	c.startTransaction()
	now := time.Now()
	c.activity.row = activityRow{User: c.user, Host: login.Host, Connected: now, Changed: now, State: "idle"}
	s.add(c, login.SecretBytes)
	return c, nil
}

// Len returns the number of open sessions.
func (s *Sessions) Len() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.byID)
}

// add sets the key of a session, whose secret has secretBytes.
func (s *Sessions) add(c *Session, secretBytes int) {
	c.secret = make([]byte, secretBytes)
	_, _ = rand.Read(c.secret) // never fails
	s.mu.Lock()
	defer s.mu.Unlock()
	for c.id == 0 || s.byID[c.id] != nil {
		s.lastID = s.lastID%math.MaxInt32 + 1
		c.id = s.lastID
	}
	s.byID[c.id] = c
}

func (s *Sessions) remove(c *Session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.byID, c.id)
}

// find returns nil for an id that no session has.
func (s *Sessions) find(id uint32) *Session {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byID[id]
}

// Cancel ends the running statement of the session with a key, if there is one.
func (s *Sessions) Cancel(id uint32, secret []byte) {
	if c := s.find(id); c != nil && subtle.ConstantTimeCompare(c.secret, secret) == 1 {
		c.cancel()
	}
}
