package pgsource

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/jackc/pglogrepl"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
)

// MinVersion is the first release that streams every change of a table that was written to before it was attached as a partition.
const MinVersion = 150000

// StandbyVersion is the first release in which a standby can have a logical slot, and FailoverVersion the first in which it can copy one.
const (
	StandbyVersion  = 160000
	FailoverVersion = 170000
)

// Server is the settings and rights that decide whether a database can be captured.
type Server struct {
	Version     int    `json:"version"`
	WALLevel    string `json:"wal_level"`
	IsStandby   bool   `json:"is_standby"`
	Encoding    string `json:"encoding"`
	FreeSlots   int    `json:"free_slots"`
	MaxSlots    int    `json:"max_slots"`
	BoundsWAL   bool   `json:"bounds_wal"`
	Synchronous string `json:"synchronous"` // synchronous_standby_names
	MayCreate   bool   `json:"may_create"`
	MayEmit     bool   `json:"may_emit"`
	HasGuard    bool   `json:"has_guard"`    // the trigger of GuardSQL
	HasFeedback bool   `json:"has_feedback"` // hot_standby_feedback
}

// Server reads the settings and rights.
func (c *Conn) Server(ctx context.Context) (s Server, err error) {
	err = c.decode(ctx, &s, `SELECT json_build_object(
		'version', current_setting('server_version_num')::int, 'wal_level', current_setting('wal_level'),
		'is_standby', pg_is_in_recovery(), 'encoding', current_setting('server_encoding'),
		'max_slots', current_setting('max_replication_slots')::int,
		'free_slots', current_setting('max_replication_slots')::int - (SELECT count(*) FROM pg_replication_slots),
		'bounds_wal', current_setting('max_slot_wal_keep_size', true) <> '-1',
		'synchronous', current_setting('synchronous_standby_names'),
		'has_feedback', current_setting('hot_standby_feedback')::bool,
		'may_create', has_database_privilege(current_database(), 'CREATE'),
		'has_guard', EXISTS (SELECT FROM pg_event_trigger WHERE evtname = 'tidemark_guard' AND evtenabled IN ('O', 'A')),
		'may_emit', (SELECT bool_and(has_function_privilege(oid, 'EXECUTE')) FROM pg_proc WHERE proname = 'pg_logical_emit_message'))`)
	return s, err
}

// Synchronous returns synchronous_standby_names, which a reload may change at any time.
func (c *Conn) Synchronous(ctx context.Context) (string, error) {
	return c.text(ctx, "SELECT current_setting('synchronous_standby_names')")
}

// WouldBeSynchronous reports whether a value of synchronous_standby_names matches the connections of this package.
func WouldBeSynchronous(names string) bool {
	words := strings.FieldsFunc(strings.ToLower(names), func(c rune) bool { return strings.ContainsRune(`(),"`, c) || unicode.IsSpace(c) })
	return slices.Contains(words, "*") || slices.Contains(words, applicationName)
}

// Slot is the state of a replication slot.
type Slot struct {
	Exists bool `json:"exists"`
	// IsUsable is false for one that was invalidated, or that belongs to another database.
	IsUsable      bool  `json:"is_usable"`
	RetainedBytes int64 `json:"retained_bytes"`
	IsActive      bool  `json:"is_active"`
	// IsSynced marks a standby's copy of the primary's slot, which PostgreSQL advances and drops by itself.
	IsSynced bool `json:"is_synced"`
	// Confirmed is the position before which it sends no commit again.
	Confirmed LSN `json:"confirmed"`
}

// Slot looks a slot up.
func (c *Conn) Slot(ctx context.Context, name string) (s Slot, err error) {
	err = c.decode(ctx, &s, `SELECT json_build_object('exists', true,
		'is_usable', wal_status <> 'lost' AND database = current_database() AND to_jsonb(s)->>'invalidation_reason' IS NULL,
		'retained_bytes', greatest(pg_wal_lsn_diff(CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_lsn() END, restart_lsn), 0)::int8,
		'confirmed', confirmed_flush_lsn - '0/0', 'is_active', active, 'is_synced', pg_is_in_recovery() AND to_jsonb(s)->>'synced' = 'true')
		FROM pg_replication_slots s WHERE slot_name = $1`, name)
	return s, err
}

// DropSlotSQL returns the statement that drops a slot, whose name has only lower-case letters, digits and underscores.
func DropSlotSQL(name string) string {
	return fmt.Sprintf("SELECT pg_drop_replication_slot('%s');", name)
}

// isNotSynced is a condition on the row s of pg_replication_slots.
const isNotSynced = "(NOT pg_is_in_recovery() OR to_jsonb(s)->>'synced' IS DISTINCT FROM 'true')"

// DropSlot drops a slot if it exists, and ends the connection that uses it. It leaves one with [Slot.IsSynced].
func (c *Conn) DropSlot(ctx context.Context, name string) error {
	const objectInUse = "55006"
	for try := 0; ; try++ {
		_, err := c.text(ctx, "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots s WHERE slot_name = $1 AND "+isNotSynced, name)
		if !hasCode(err, objectInUse) || try == 50 {
			return err
		}
		if _, err := c.text(ctx, "SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots WHERE slot_name = $1", name); err != nil {
			return err
		}
		if err := backoff.Sleep(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
}

// FreeSlot ends the connection that uses a slot, unless that has [Slot.IsSynced].
func (c *Conn) FreeSlot(ctx context.Context, name string) error {
	pid, err := c.text(ctx, "SELECT active_pid FROM pg_replication_slots s WHERE slot_name = $1 AND "+isNotSynced, name)
	if err != nil || pid == "" {
		return err
	}
	if _, err := c.text(ctx, "SELECT pg_terminate_backend($1::int, 10000)", pid); err != nil {
		return fmt.Errorf("another connection uses the slot %s, and could not be ended: %w; an administrator must run: SELECT pg_terminate_backend(%s)", name, err, pid)
	}
	return nil
}

// Emit commits a transaction whose only content is a logical message. The stream delivers it after all earlier commits.
func (c *Conn) Emit(ctx context.Context, content string) error {
	_, err := c.text(ctx, "SELECT pg_logical_emit_message(true, $1::text, $2::text)", markerPrefix, content)
	return err
}

// LogRunningTransactions writes the record that a standby waits for when it creates a slot. If the user may not, a marker makes the
// primary write one within 15 s.
func (c *Conn) LogRunningTransactions(ctx context.Context) error {
	if err := c.Emit(ctx, "heartbeat"); err != nil {
		return err
	}
	if err := c.exec(ctx, "SELECT pg_log_standby_snapshot()"); !LacksRight(err) {
		return err
	}
	return nil
}

// FlushedLSN returns the end of the durable WAL, or on a standby of that which it has replayed.
func (c *Conn) FlushedLSN(ctx context.Context) (LSN, error) {
	text, err := c.text(ctx, "SELECT CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_flush_lsn() END")
	if err != nil {
		return 0, err
	}
	return pglogrepl.ParseLSN(text)
}

// AwaitReplay returns when a standby has all that its primary has committed. It fails after a minute.
func (c *Conn) AwaitReplay(ctx context.Context, primary *Conn) error {
	wanted, err := primary.FlushedLSN(ctx)
	if err != nil {
		return err
	}
	for deadline := time.Now().Add(queryTimeout); time.Now().Before(deadline); {
		if err := primary.Emit(ctx, "heartbeat"); err != nil { // what was flushed may end within a record
			return err
		}
		replayed, err := c.FlushedLSN(ctx)
		if err != nil || replayed >= wanted {
			return err
		}
		if err := backoff.Sleep(ctx, 200*time.Millisecond); err != nil {
			return err
		}
	}
	return fmt.Errorf("the standby has not replayed the primary's WAL up to %s", wanted)
}

// Writers returns the open transactions that have written to a table or its partitions, by their virtual ids.
func (c *Conn) Writers(ctx context.Context, t *Table) (ids []string, err error) {
	err = c.decode(ctx, &ids, `SELECT json_agg(DISTINCT virtualtransaction) FROM pg_locks
		WHERE locktype = 'relation' AND mode = 'RowExclusiveLock' AND granted AND relation = ANY ($1::oid[])
		AND database = (SELECT oid FROM pg_database WHERE datname = current_database())`, oidsText(t.OIDs()))
	return ids, err
}

// Apply runs a statement that this package has made, such as that of [UnpublishSQL].
func (c *Conn) Apply(ctx context.Context, sql string) error { return c.exec(ctx, sql) }

// CreatePublicationSQL returns the statement that creates a publication of some tables, or of none. It publishes partitions under
// their own names, since only then does the stream tell of a truncated partition.
func CreatePublicationSQL(publication string, tables ...*Table) string {
	sql := "CREATE PUBLICATION " + Quote(publication)
	separator := " FOR TABLE "
	isNamed := map[uint32]bool{}
	for _, t := range tables {
		for _, m := range t.Published() {
			if !isNamed[m.OID] {
				sql += separator + "ONLY " + m.Quoted()
				separator = ", "
			}
			isNamed[m.OID] = true
		}
	}
	return sql + ";"
}

// DropPublicationSQL returns the statement that drops a publication.
func DropPublicationSQL(publication string) string {
	return "DROP PUBLICATION IF EXISTS " + Quote(publication) + ";"
}

// PublishSQL returns the statement that adds a table to a publication. ONLY leaves out tables that inherit from it, which may lack a key.
func PublishSQL(publication string, t Relation) string {
	return fmt.Sprintf("ALTER PUBLICATION %s ADD TABLE ONLY %s;", Quote(publication), t.Quoted())
}

// UnpublishSQL returns the statement that takes a relation out of a publication.
func UnpublishSQL(publication string, r Relation) string {
	return fmt.Sprintf("ALTER PUBLICATION %s DROP TABLE ONLY %s;", Quote(publication), r.Quoted())
}
