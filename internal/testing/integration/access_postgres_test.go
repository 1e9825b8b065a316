package integration

import (
	"context"
	"crypto/tls"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/service/security/securitytest"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// postgresAccess is an accessRig with a SASL_SSL listener for PostgreSQL, and a row in each table.
type postgresAccess struct {
	*accessRig
	tables *tableclient.Client
	log    *lockedText
}

func newPostgresAccess(t *testing.T) *postgresAccess {
	m, log := nodetest.New(t), &lockedText{}
	m.Config.Log = slog.New(slog.NewTextHandler(log, nil))
	m.Config.Tables.PostgresListen = "SASL_SSL://" + nodetest.FreePort()
	m.Config.SQL.Disabled = true
	s := &postgresAccess{accessRig: newAccessRig(t, m), log: log}
	var err error
	s.tables, err = tableclient.Dial(s.flight(0).Target(), grpc.WithTransportCredentials(credentials.NewTLS(s.certified("admin"))))
	require.NoError(t, err)
	t.Cleanup(func() { _ = s.tables.Close() })
	for _, table := range []string{"secret", "keyed"} {
		w, err := s.tables.NewWriter(s.ctx, table, tableclient.WriterOptions{})
		require.NoError(t, err)
		require.NoError(t, w.Write(arrowtest.Rows(t, schema, `[1] [2]`)))
		require.NoError(t, w.Close())
	}
	return s
}

func (s *postgresAccess) certified(user string) *tls.Config {
	return s.ca.Client(s.ca.Issue(user, time.Hour).Pair)
}

func (s *postgresAccess) tryLogin(user, password string, encryption *tls.Config) (*pgx.Conn, error) {
	config, err := pgx.ParseConfig("postgres://" + s.machines[0].Node().Addrs().Postgres.String() + "?sslmode=disable")
	require.NoError(s, err)
	config.User = user
	config.Password = password
	if encryption != nil {
		config.TLSConfig = encryption
		encryption.ServerName = "127.0.0.1"
	}
	db, err := pgx.ConnectConfig(s.ctx, config)
	if err == nil {
		s.Cleanup(func() { _ = db.Close(context.Background()) })
	}
	return db, err
}

func (s *postgresAccess) login(user, password string) *pgx.Conn {
	db, err := s.tryLogin(user, password, s.ca.Client())
	require.NoError(s, err)
	return db
}

func (s *postgresAccess) logged() string {
	s.log.Lock()
	defer s.log.Unlock()
	return s.log.text.String()
}

func TestAccess_PostgresTakesPasswordsTokensAndCertificatesOnlyOverTLS(t *testing.T) {
	t.Parallel()
	s := newPostgresAccess(t)
	_, err := s.tryLogin("admin", securitytest.Password, nil)
	require.Equal(t, "28000", sqlState(err))
	for _, wrong := range [][2]string{{"admin", "hunter2"}, {"admin", ""}, {"nobody", securitytest.Password}, {"admin", "tmk_hunter2"}} {
		_, err = s.tryLogin(wrong[0], wrong[1], s.ca.Client())
		require.Equal(t, "28P01", sqlState(err), wrong)
	}
	_, err = s.tryLogin("admin", "", s.certified("alice"))
	require.Equal(t, "28P01", sqlState(err))
	require.Contains(t, s.logged(), `msg="authentication failed" listener=postgres`)
	require.NotContains(t, s.logged(), "hunter2")

	db, err := s.tryLogin("admin", "", s.certified("admin"))
	require.NoError(t, err)
	require.Equal(t, "[[2]]", queryText(s.ctx, db, "select count(*) from secret"))

	token, err := s.tables.CreateToken(s.ctx, protocol.CreateToken{Name: "app", Read: []string{"keyed"}})
	require.NoError(t, err)
	db = s.login("anything", token.Secret)
	require.Equal(t, "[[1]]", queryText(s.ctx, db, "select n from keyed where n = $1", 1))
	require.Equal(t, "42501", queryText(s.ctx, db, "select n from secret"))
	require.NoError(t, s.tables.RevokeToken(s.ctx, "app"))
	require.Equal(t, "28000", queryText(s.ctx, db, "select n from keyed where n = $1", 1))
}

func TestAccess_PostgresStopsAnsweringGuessesThatComeAtOnce(t *testing.T) {
	t.Parallel()
	s := newPostgresAccess(t)
	// After ten failures, ten guesses a second are answered, and one that has waited five seconds is not.
	var isLimited atomic.Bool
	var guessing sync.WaitGroup
	for range 70 {
		guessing.Go(func() {
			for !isLimited.Load() && s.ctx.Err() == nil {
				_, err := s.tryLogin("alice", "guess", s.ca.Client())
				if sqlState(err) == "57P03" && strings.Contains(err.Error(), "too many logins") {
					isLimited.Store(true)
				}
			}
		})
	}
	guessing.Wait()
	require.True(t, isLimited.Load())
	s.login("alice", securitytest.Password)
}

func TestAccess_PostgresChecksRightsForEachLookupAndFetch(t *testing.T) {
	t.Parallel()
	s := newPostgresAccess(t)
	db := s.login("alice", securitytest.Password)
	run := func(query string, values ...any) string { return queryText(s.ctx, db, query, values...) }
	const lookup = "select n from keyed where n = $1"
	for _, query := range []string{"select n from secret", "select n from absent", "select count(*) from kafka.secret"} {
		require.Equal(t, "42501", run(query), query)
	}
	require.Equal(t, "42501", run(lookup, 1))
	require.Contains(t, s.logged(), `msg="access denied" principal=User:alice`)

	revoke := s.allow(kadm.OpRead, "default.keyed", "default.secret")
	require.Equal(t, "[[1]]", run(lookup, 1))
	require.Equal(t, "[]", run("declare c cursor with hold for select n from secret"))
	require.Equal(t, "[[1]]", run("fetch c"))
	revoke()
	require.Equal(t, "42501", run(lookup, 1))
	require.Equal(t, "42501", run("fetch c"))
}

func TestAccess_AQuotaPausesPostgresUntilTheClientCancels(t *testing.T) {
	t.Parallel()
	s := newPostgresAccess(t)
	s.allow(kadm.OpRead, "default.secret")
	_, err := s.admin.AlterClientQuotas(s.ctx, []kadm.AlterClientQuotaEntry{{
		Entity: kadm.ClientQuotaEntity{{Type: "user", Name: new("alice")}},
		Ops:    []kadm.AlterClientQuotaOp{{Key: "consumer_byte_rate", Value: 1}},
	}})
	require.NoError(t, err)
	db := s.login("alice", securitytest.Password)
	result := make(chan string, 1)
	go func() { result <- queryText(s.ctx, db, "select "+strings.Repeat("n, ", 100)+"n from secret") }()
	require.Eventually(t, func() bool { return db.PgConn().CancelRequest(s.ctx) == nil && len(result) > 0 }, patience, 20*poll)
	require.Equal(t, "57014", <-result)
}

func TestAccess_PostgresDropsTablesAndCancelsOthersOnlyWithTheRight(t *testing.T) {
	t.Parallel()
	s := newPostgresAccess(t)
	alice, other, admin := s.login("alice", securitytest.Password), s.login("alice", securitytest.Password), s.login("admin", securitytest.Password)
	cancel := func(by, target *pgx.Conn) string {
		return queryText(s.ctx, by, "select pg_cancel_backend($1)", target.PgConn().PID())
	}
	require.Equal(t, "42501", cancel(alice, admin))
	require.Equal(t, "[[true]]", cancel(alice, other))
	require.Equal(t, "[[true]]", cancel(admin, alice))
	require.Equal(t, "57014", cancel(alice, alice))
	require.Equal(t, "[[false]]", queryText(s.ctx, alice, "select pg_catalog.pg_cancel_backend(999) as found"))

	require.Equal(t, "42501", queryText(s.ctx, alice, "drop table if exists secret"))
	s.allow(kadm.OpWrite, "default.secret")
	s.allow(kadm.OpDelete, "default.keyed")
	require.Equal(t, "42501", queryText(s.ctx, alice, "drop table keyed, secret"))
	require.Equal(t, "[]", queryText(s.ctx, alice, "drop table keyed"))
	require.Contains(t, s.logged(), `"drop table" name=default.keyed`)
	require.Equal(t, "[[2]]", queryText(s.ctx, admin, "select count(*) from secret"))
}
