package soak

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/interop/server"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestManyClientsOfEachListenerStayWithinAContainer(t *testing.T) {
	const clients, rows = 80, 14_000 // about 6 MB for each client
	postgres, err := server.FreeAddr()
	require.NoError(t, err)
	s := start(t, []string{
		fmt.Sprint("--memory-limit=", memoryLimit), fmt.Sprint("--socket.request.max.bytes=", memoryLimit/8), "--log-level=warn", "--postgres-listen=" + postgres,
	})
	for _, name := range []string{"log", "small"} {
		_, err = s.tables.CreateTable(s.ctx, name, schema, protocol.Options{})
		require.NoError(t, err)
	}
	_, err = kadm.NewClient(s.kafka).CreateTopic(s.ctx, 2, 1, nil, "events")
	require.NoError(t, err)
	payloads := make([]string, rows)
	for i := range payloads {
		payloads[i] = payload()
	}
	require.NoError(t, s.writeLarge("small", 0, 2, payloads))
	lines := strings.Join(payloads, "\n") + "\n"
	insert := "insert into notes values ('" + strings.Join(payloads, "'), ('") + "')"
	events := []byte(`{"payload":"` + strings.Join(payloads, "\"}\n{\"payload\":\"") + `"}`)

	// Each connection stays open, and so keeps whatever an idle one does.
	onPostgres := func(use func(*pgconn.PgConn) error) func() error {
		return func() error {
			db, err := pgconn.Connect(s.ctx, "postgres://ana@"+postgres+"/tidemark?sslmode=disable")
			if err != nil {
				return err
			}
			t.Cleanup(func() { _ = db.Conn().Close() })
			return use(db)
		}
	}
	copyIn := func(data string) func() error {
		return onPostgres(func(db *pgconn.PgConn) error {
			_, err := db.CopyFrom(s.ctx, strings.NewReader(data), "copy notes from stdin")
			return err
		})
	}
	require.NoError(t, onPostgres(func(db *pgconn.PgConn) error { return db.Exec(s.ctx, "create table notes (payload text)").Close() })())
	for _, load := range []struct {
		name   string
		client func() error
	}{
		{"COPY", copyIn(lines)},
		{"COPY of one large row", copyIn(strings.Join(payloads, ""))},
		{"INSERT", onPostgres(func(db *pgconn.PgConn) error { return db.Exec(s.ctx, insert).Close() })},
		{"SELECT", onPostgres(func(db *pgconn.PgConn) error { return db.Exec(s.ctx, "select * from small").Close() })},
		{"Flight", func() error { return s.writeLarge("log", 0, 1, payloads) }},
		{"Kafka", func() error { return s.produceLarge("events", 1, payloads) }},
		{"HTTP", func() error { return s.postEvents(events) }},
	} {
		var all errgroup.Group
		for range clients {
			all.Go(load.client)
		}
		require.NoError(t, all.Wait(), load.name)
		t.Log("after", load.name)
		s.requirePeakWithinCap()
	}
	stored, err := s.tables.Count(s.ctx, "notes", "")
	require.NoError(t, err)
	require.EqualValues(t, clients*(2*rows+1), stored)
}

// postEvents takes a refusal for lack of memory as an answer.
func (s *soak) postEvents(body []byte) error {
	response, err := http.Post("http://"+s.server.HTTPAddr()+"/v0/events?name=events&allow_no_table=true", "application/x-ndjson", bytes.NewReader(body))
	if err != nil {
		return s.server.Alive() // a refusal closes the connection, perhaps before the body is sent
	}
	answer, err := io.ReadAll(response.Body)
	if response.StatusCode >= http.StatusBadRequest && response.StatusCode != http.StatusServiceUnavailable {
		err = fmt.Errorf("%s: %s", response.Status, answer)
	}
	return errors.Join(err, response.Body.Close())
}
