package pgsource

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
)

const (
	statusInterval = 2 * time.Second
	// silenceTimeout is long, because PostgreSQL sends nothing while it passes over a large transaction of other tables.
	silenceTimeout = 5 * time.Minute
	batchBytes     = 64 << 10
	queuedBatches  = 16
)

// Replication is a connection for the replication protocol.
type Replication struct {
	pg           *pgconn.PgConn
	stop         context.CancelFunc // nil until Start
	running      sync.WaitGroup
	confirmed    atomic.Uint64
	confirm      chan struct{}
	batches      chan [][]byte
	err          error                     // set before batches is closed
	waitingSince atomic.Pointer[time.Time] // nil unless receive is reading
}

// ConnectReplication logs in, which needs the right to replicate. The caller must close the connection.
func ConnectReplication(ctx context.Context, a Address) (*Replication, error) {
	pg, err := connect(ctx, a, true)
	if err != nil {
		return nil, err
	}
	return &Replication{pg: pg, confirm: make(chan struct{}, 1), batches: make(chan [][]byte, queuedBatches)}, nil
}

// System identifies a server's data.
type System struct {
	// Identity is a text for the database, which its standbys and physical backups share.
	Identity string
	// Timeline changes when a standby is promoted.
	Timeline int32
}

// Identify asks the server.
func (r *Replication) Identify(ctx context.Context) (System, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	system, err := pglogrepl.IdentifySystem(ctx, r.pg)
	return System{Identity: system.SystemID + "/" + system.DBName, Timeline: system.Timeline}, err
}

// CreateSlot has no deadline, since PostgreSQL first waits for the transactions that are writing.
func (r *Replication) CreateSlot(ctx context.Context, name string) error {
	if err := r.pg.Exec(ctx, "SET lock_timeout = 0; SET statement_timeout = 0").Close(); err != nil {
		return err
	}
	options := pglogrepl.CreateReplicationSlotOptions{Mode: pglogrepl.LogicalReplication, SnapshotAction: "NOEXPORT_SNAPSHOT"}
	_, err := pglogrepl.CreateReplicationSlot(ctx, r.pg, name, "pgoutput", options)
	return err
}

// EnableFailover lets the standbys of a primary with [FailoverVersion] keep a copy of a slot.
func (r *Replication) EnableFailover(ctx context.Context, slot string) error {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	return r.pg.Exec(ctx, "ALTER_REPLICATION_SLOT "+Quote(slot)+" (FAILOVER true)").Close()
}

// Start begins the stream with the transactions whose commit record begins at or after from, or at the slot's position if
// that is later. After it, only Batches, Err, Silence, Confirm and Close may be called.
func (r *Replication) Start(ctx context.Context, slot, publication string, from LSN) error {
	call, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	names := "publication_names '" + strings.ReplaceAll(Quote(publication), "'", "''") + "'"
	options := pglogrepl.StartReplicationOptions{Mode: pglogrepl.LogicalReplication, PluginArgs: []string{"proto_version '1'", "messages 'true'", names}}
	if err := pglogrepl.StartReplication(call, r.pg, slot, from, options); err != nil {
		return err
	}
	ctx, r.stop = context.WithCancel(ctx)
	r.running.Go(func() {
		r.err = r.receive(ctx)
		close(r.batches)
	})
	r.running.Go(func() { r.report(ctx) })
	return nil
}

// Batches delivers the messages of pgoutput and those for [AwaitedPosition], which the receiver may keep. It is closed after a failure.
func (r *Replication) Batches() <-chan [][]byte { return r.batches }

// Err returns why Batches was closed.
func (r *Replication) Err() error { return fmt.Errorf("the stream of changes has ended: %w", r.err) }

// Silence returns for how long the stream has waited for a message. The source is asked for one every two seconds. Any goroutine may
// call it.
func (r *Replication) Silence() time.Duration {
	if since := r.waitingSince.Load(); since != nil {
		return time.Since(*since)
	}
	return 0
}

// Confirm lets the source forget the transactions whose commit record begins before a position.
func (r *Replication) Confirm(position LSN) {
	r.confirmed.Store(uint64(position))
	select {
	case r.confirm <- struct{}{}:
	default:
	}
}

// Close ends the stream and the connection.
func (r *Replication) Close() {
	if r.stop != nil {
		r.stop()
		_ = r.pg.Conn().Close() // ends the blocked read
		r.running.Wait()
	}
	closeConn(r.pg)
}

// receive reads beneath pgconn, whose methods would exclude the concurrent writes of report.
func (r *Replication) receive(ctx context.Context) error {
	frontend := r.pg.Frontend()
	defer r.waitingSince.Store(nil)
	for {
		r.waitingSince.Store(new(time.Now()))
		if err := r.pg.Conn().SetReadDeadline(time.Now().Add(silenceTimeout)); err != nil {
			return err
		}
		var batch [][]byte
		for size, more := 0, true; more; more = size < batchBytes && frontend.ReadBufferLen() > 0 {
			message, err := nextMessage(frontend)
			if err != nil {
				return err
			}
			if len(message) > 0 {
				batch = append(batch, slices.Clone(message))
				size += len(message)
			}
		}
		r.waitingSince.Store(nil)
		if len(batch) == 0 {
			continue
		}
		select {
		case r.batches <- batch:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// AwaitedPosition reports whether a message is a keepalive that asks for a reply, as at a shutdown. Every commit before the position was sent.
func AwaitedPosition(message []byte) (position LSN, isRequest bool) {
	if len(message) == 0 || message[0] != pglogrepl.PrimaryKeepaliveMessageByteID { // no message of pgoutput begins so
		return 0, false
	}
	keepalive, err := pglogrepl.ParsePrimaryKeepaliveMessage(message[1:])
	return keepalive.ServerWALEnd, err == nil && keepalive.ReplyRequested
}

// nextMessage returns nil for what Batches does not deliver.
func nextMessage(frontend *pgproto3.Frontend) ([]byte, error) {
	received, err := frontend.Receive()
	if err != nil {
		return nil, err
	}
	switch m := received.(type) {
	case *pgproto3.CopyData:
		if len(m.Data) > 0 && m.Data[0] == pglogrepl.XLogDataByteID {
			data, err := pglogrepl.ParseXLogData(m.Data[1:])
			return data.WALData, err
		}
		if _, isRequest := AwaitedPosition(m.Data); isRequest {
			return m.Data, nil
		}
	case *pgproto3.ErrorResponse:
		return nil, pgconn.ErrorResponseToPgError(m)
	case *pgproto3.CopyDone, *pgproto3.CommandComplete:
		return nil, errors.New("PostgreSQL is shutting down")
	}
	return nil, nil
}

// report keeps the connection alive, also while the receiver of the batches waits for the tables.
func (r *Replication) report(ctx context.Context) {
	ticker := time.NewTicker(statusInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-r.confirm:
		case <-ctx.Done():
			return
		}
		status := pglogrepl.StandbyStatusUpdate{WALWritePosition: LSN(r.confirmed.Load()), ReplyRequested: true}
		if err := pglogrepl.SendStandbyStatusUpdate(ctx, r.pg, status); err != nil {
			return // receive meets the same failure
		}
	}
}
