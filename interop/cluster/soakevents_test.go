package cluster

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"
)

const (
	eventsPerRound = 1000
	// payloadBytes are random, so that the rows of one round show in the size of the store.
	payloadBytes = 200

	soakFields      = `{"name":"id","type":"long"},{"name":"kind","type":"string"},{"name":"amount","type":"long"},{"name":"payload","type":"bytes"}`
	soakAddedField  = `{"name":"channel","type":"string","default":"web"}`
	soakEventSchema = `{"type":"record","name":"Event","fields":[%s]}`
)

// soakEvent follows from its id, which counts the records of all rounds.
type soakEvent struct {
	ID      int64
	Kind    string
	Amount  int64
	Channel string
}

// soakEvents is a topic of Avro records from Java. One ingestion fills a log that has a retention, a lake and views, and that
// statements rewrite. Another fills a table whose keys expire.
type soakEvents struct {
	*soak
	java   *linePeer
	schema uint32
	// firstWithChannel is the id of the first record of the second schema, or 0 before that.
	firstWithChannel int64
	began            []time.Time // of each round
	// lateSpam counts the spam that may have expired before it was deleted, and so may stay in the totals of all time.
	lateSpam int64
}

var eventViews = []string{"event_totals", "large_events"}

func (s *soak) newEvents() *soakEvents {
	e := &soakEvents{soak: s, schema: s.register("events-value", fmt.Sprintf(soakEventSchema, soakFields))}
	// A limit of size keeps the last rounds for the consumer, however slow they are.
	s.cli("", "topic", "create", "events", "--partitions=3", "--config=segment.ms=5000", "--config=file.delete.delay.ms=1000",
		fmt.Sprint("--config=retention.bytes=", eventsPerRound*payloadBytes))
	const columns = "--schema=id int64, kind string, amount int64, payload binary"
	retention := soakRetention.String()
	s.tables(s.Nodes, "table", "create", "events", columns, "--buckets=2", "--retention", retention, "--lake", "--lake-freshness=5s", "--log-retention=5s")
	s.tables(s.Nodes, "table", "create", "recent", columns, "--buckets=2", "--retention", retention, "--primary-key=id", "--row-ttl", retention)
	for _, table := range []string{"events", "recent"} {
		s.tables(s.Nodes, "ingest", "create", table, "--topic=events", "--table", table)
	}
	s.must(s.execute(s.ctx,
		"create materialized view event_totals as select kind, count(*) as n, sum(amount) as amount, min(id) as oldest from events group by kind",
		"create materialized view large_events as select id, payload from events where amount >= 90"))
	s.createView("event_history", "with (keep_expired)", "select kind, count(*) as n, sum(amount) as amount from events group by kind")
	e.java = s.startPeer(install.JavaProgram("kafka/RoundTrip.java", strings.Join(s.Addrs(), ","), "events"))
	return e
}

func (e *soakEvents) expiring() []string { return append([]string{"events", "recent"}, eventViews...) }

func (e *soakEvents) event(id int64) soakEvent {
	event := soakEvent{ID: id, Kind: []string{"view", "click", "order"}[id%3], Amount: id % 101}
	if id%50 == 0 {
		event.Kind = "spam"
	}
	switch {
	case e.firstWithChannel == 0:
	case id < e.firstWithChannel:
		event.Channel = "web"
	default:
		event.Channel = "app"
	}
	return event
}

func (e *soakEvents) encode(event soakEvent) []byte {
	appendBytes := func(to, value []byte) []byte { return append(binary.AppendVarint(to, int64(len(value))), value...) }
	payload := make([]byte, payloadBytes)
	_, _ = rand.Read(payload) // which never fails
	value := binary.BigEndian.AppendUint32([]byte{0}, e.schema)
	value = binary.AppendVarint(value, event.ID)
	value = appendBytes(value, []byte(event.Kind))
	value = binary.AppendVarint(value, event.Amount)
	value = appendBytes(value, payload)
	if event.Channel != "" {
		value = appendBytes(value, []byte(event.Channel))
	}
	return value
}

func (e *soakEvents) addColumn(round int) {
	e.schema = e.register("events-value", fmt.Sprintf(soakEventSchema, soakFields+","+soakAddedField))
	e.firstWithChannel = int64(round * eventsPerRound)
}

func (e *soakEvents) write(ctx context.Context, round int) error {
	e.began = append(e.began, time.Now())
	var values []string
	var spam int64
	for i := range eventsPerRound {
		event := e.event(int64(round*eventsPerRound + i))
		values = append(values, hex.EncodeToString(e.encode(event)))
		if event.Kind == "spam" {
			spam++
		}
	}
	if answer, err := e.java.ask(ctx, strings.Join(values, " ")); err != nil || answer != "ok" {
		return fmt.Errorf("the Java clients answer %q: %w", answer, err)
	}
	// The refresh also waits for the ingestion.
	err := e.execute(ctx, "refresh materialized view event_history", "delete from events where kind = 'spam'")
	if mayHaveExpired(e.began[round]) {
		e.lateSpam += spam
	}
	return err
}

func (e *soakEvents) check(ctx context.Context, round int) {
	columns := []string{"id", "kind", "amount"}
	if e.firstWithChannel > 0 {
		columns = append(columns, "channel")
	}
	e.tables(e.Nodes, "ingest", "describe", "recent", "--wait")
	for _, table := range []string{"events", "recent"} {
		rows, err := soakQuery(ctx, e.soak, "select "+strings.Join(columns, ", ")+" from "+table, pgx.RowToStructByNameLax[soakEvent])
		e.must(err)
		e.checkRows(table, rows, table == "recent")
	}
	e.checkRows("the lake of events", soakLake[soakEvent](ctx, e.soak, "events", columns...), false)
	e.checkHistory(ctx)
	view := eventViews[round%len(eventViews)]
	e.must(e.execute(ctx, "refresh materialized view "+view))
	e.tables(e.Nodes, "view", "verify", view)
}

// checkRows requires that each row is right and there once, and that only rows which may have expired are missing.
func (e *soakEvents) checkRows(where string, rows []soakEvent, hasSpam bool) {
	seen := map[int64]bool{}
	for _, row := range rows {
		require.Equal(e.t, e.event(row.ID), row, where)
		require.False(e.t, seen[row.ID], "%s has %v twice", where, row)
		require.True(e.t, hasSpam || row.Kind != "spam", "%s has the deleted row %v", where, row)
		seen[row.ID] = true
	}
	for round, began := range e.began {
		if mayHaveExpired(began) {
			continue
		}
		for id := int64(round * eventsPerRound); id < int64((round+1)*eventsPerRound); id++ {
			if hasSpam || e.event(id).Kind != "spam" {
				require.True(e.t, seen[id], "%s lacks %d", where, id)
			}
		}
	}
}

// checkHistory shows that every record was stored exactly once, although most have expired.
func (e *soakEvents) checkHistory(ctx context.Context) {
	want := soakTotals{}
	for id := range int64(len(e.began) * eventsPerRound) {
		event := e.event(id)
		want.add(event.Kind, event.Amount)
	}
	e.must(e.execute(ctx, "refresh materialized view event_history"))
	got := e.readTotals(ctx, "select kind, n, amount::bigint from event_history")
	require.LessOrEqual(e.t, got["spam"].Count, e.lateSpam, "deleted rows in event_history")
	delete(want, "spam")
	delete(got, "spam")
	require.Equal(e.t, want, got, "event_history")
}
