package pgsource

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidemark-io/tidemark/internal/base/network"
)

const (
	applicationName = "tidemark"
	connectTimeout  = 10 * time.Second
	queryTimeout    = time.Minute
	// maxMessageBytes is PostgreSQL's own limit for a row's text.
	maxMessageBytes = 1 << 30
)

// LSN is a position in PostgreSQL's WAL.
type LSN = pglogrepl.LSN

// Conn is an ordinary connection. It is not safe for concurrent use, and each call has a deadline.
type Conn struct{ pg *pgconn.PgConn }

// Connect logs in. The caller must close the connection.
func Connect(ctx context.Context, a Address) (*Conn, error) {
	pg, err := connect(ctx, a, false)
	if err != nil {
		return nil, err
	}
	c := &Conn{pg}
	// Markers and publications need not wait for a standby. A wait for a lock is given up, since others may queue behind it.
	err = c.exec(ctx, "SET synchronous_commit = local; SET lock_timeout = '2s'; SET jit = off; SET idle_in_transaction_session_timeout = '1min'")
	if err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// connect replaces all that pgconn takes from the environment and the files of the server's account.
func connect(ctx context.Context, a Address, replication bool) (*pgconn.PgConn, error) {
	config, err := pgconn.ParseConfig("host=unused port=1 user=unused password=unused passfile='' sslmode=disable sslrootcert='' sslcert='' sslkey='' " +
		"sslnegotiation=postgres target_session_attrs=any channel_binding=prefer require_auth='' min_protocol_version=3.0 max_protocol_version=3.0")
	if err != nil {
		return nil, err
	}
	config.Host = a.Host
	config.Port = a.Port
	config.Database = a.Database
	config.User = a.User
	config.Password = a.Password
	config.TLSConfig = a.tlsConfig()
	config.ChannelBinding = cmp.Or(a.channelBinding, "prefer")
	config.Fallbacks = nil
	if a.SSLMode == "prefer" {
		config.Fallbacks = []*pgconn.FallbackConfig{{Host: a.Host, Port: a.Port}}
	}
	config.ConnectTimeout = connectTimeout
	config.DialFunc = network.Dial
	config.MaxProtocolMessageBodyLen = maxMessageBytes
	config.RuntimeParams = map[string]string{
		"application_name": applicationName, "client_encoding": "UTF8", "search_path": "pg_catalog", "row_security": "off",
		"DateStyle": "ISO", "IntervalStyle": "postgres", "TimeZone": "UTC", "extra_float_digits": "3", "bytea_output": "hex",
		"standard_conforming_strings": "on",
		// As a default of the role or database, these would apply before the first SET.
		"statement_timeout": "55s", "idle_session_timeout": "0", "default_transaction_read_only": "off", "default_transaction_isolation": "read committed",
	}
	if replication {
		config.RuntimeParams["replication"] = "database"
	}
	pg, err := pgconn.ConnectConfig(ctx, config)
	switch {
	case err == nil:
		return pg, liftTransactionTimeout(ctx, pg)
	case strings.Contains(err.Error(), "unsupported startup parameter"): // PgBouncer's words
		return nil, fmt.Errorf("%s is a connection pooler such as PgBouncer; %s", a.Endpoint(), poolerAdvice)
	}
	return nil, connectError{cause: err}
}

// liftTransactionTimeout closes the connection if it fails. Only PostgreSQL 17 and later know the setting.
func liftTransactionTimeout(ctx context.Context, pg *pgconn.PgConn) error {
	var major int
	_, _ = fmt.Sscanf(pg.ParameterStatus("server_version"), "%d", &major) // it stays 0 otherwise
	if major < 17 {
		return nil
	}
	err := (&Conn{pg}).exec(ctx, "SET transaction_timeout = 0")
	if err != nil {
		closeConn(pg)
	}
	return err
}

const poolerAdvice = "a capture needs PostgreSQL's own address, which providers call the direct or unpooled connection"

// ExplainPooler adds advice to the failure of a connection for replication, if this one passes through a pooler, which gives its clients
// process ids of its own. That is no reason to refuse, since some proxies do so too, and can replicate.
func (c *Conn) ExplainPooler(ctx context.Context, failure error) error {
	if pid, err := c.text(ctx, "SELECT pg_backend_pid()"); err != nil || pid == fmt.Sprint(c.pg.PID()) {
		return failure
	}
	return fmt.Errorf("%w; the address seems to be that of a connection pooler, and %s", failure, poolerAdvice)
}

// connectError names each distinct attempt once, in one line. pgconn repeats equal ones, and indents them with tabs, which commands escape.
type connectError struct{ cause error }

func (e connectError) Error() string {
	lines := strings.Split(e.cause.Error(), "\n\t")
	return strings.Join(slices.Compact(lines), " ")
}

func (e connectError) Unwrap() error { return e.cause }

// Close ends the connection.
func (c *Conn) Close() { closeConn(c.pg) }

func closeConn(pg *pgconn.PgConn) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_ = pg.Close(ctx) // the socket is closed in any case
}

// IsClosed reports whether an error has ended the connection, rather than just a statement.
func (c *Conn) IsClosed() bool { return c.pg.IsClosed() }

func (c *Conn) exec(ctx context.Context, sql string) error {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	return c.pg.Exec(ctx, sql).Close()
}

// inTransaction commits what do has done, unless that fails.
func (c *Conn) inTransaction(ctx context.Context, do func() error) error {
	if err := c.exec(ctx, "BEGIN"); err != nil {
		return err
	}
	if err := do(); err != nil {
		return errors.Join(err, c.exec(ctx, "ROLLBACK"))
	}
	return c.exec(ctx, "COMMIT")
}

// eachRow passes the text of each row to visit, which must not keep it.
func (c *Conn) eachRow(ctx context.Context, sql string, arguments []string, visit func(values [][]byte)) error {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	values := make([][]byte, len(arguments))
	for i, argument := range arguments {
		values[i] = append([]byte{}, argument...) // nil would be null
	}
	result := c.pg.ExecParams(ctx, sql, values, nil, nil, nil)
	for result.NextRow() {
		visit(result.Values())
	}
	_, err := result.Close()
	return err
}

// text returns the one value of a query, which is empty if it is null or there is no row.
func (c *Conn) text(ctx context.Context, sql string, arguments ...string) (text string, err error) {
	err = c.eachRow(ctx, sql, arguments, func(values [][]byte) { text = string(values[0]) })
	return text, err
}

// decode reads the one value of a query as JSON, and leaves result as it is if there is none.
func (c *Conn) decode(ctx context.Context, result any, sql string, arguments ...string) error {
	text, err := c.text(ctx, sql, arguments...)
	if err != nil || text == "" {
		return err
	}
	return json.Unmarshal([]byte(text), result)
}

// hasCode reports whether PostgreSQL has refused a statement with an SQLSTATE that begins with prefix.
func hasCode(err error, prefix string) bool {
	refusal, ok := errors.AsType[*pgconn.PgError](err)
	return ok && strings.HasPrefix(refusal.Code, prefix)
}

// Quote returns a name, with its schema if there are two parts, for use in SQL.
func Quote(parts ...string) string {
	quoted := make([]string, len(parts))
	for i, part := range parts {
		quoted[i] = `"` + strings.ReplaceAll(part, `"`, `""`) + `"`
	}
	return strings.Join(quoted, ".")
}

// arrayText returns the literal of an array.
func arrayText(elements []string) string {
	escape := strings.NewReplacer(`\`, `\\`, `"`, `\"`)
	var text strings.Builder
	text.WriteByte('{')
	for i, element := range elements {
		if i > 0 {
			text.WriteByte(',')
		}
		text.WriteString(`"` + escape.Replace(element) + `"`)
	}
	return text.String() + "}"
}

func oidsText(oids []uint32) string {
	texts := make([]string, len(oids))
	for i, oid := range oids {
		texts[i] = fmt.Sprint(oid)
	}
	return arrayText(texts)
}

// LacksRight reports whether a statement or login was refused for lack of a privilege.
func LacksRight(err error) bool { return hasCode(err, "42501") }

// IsLoginRefused reports whether the user, the password or the database is wrong.
func IsLoginRefused(err error) bool { return hasCode(err, "28") || hasCode(err, "3D000") }

// IsUnreachable reports whether a login has failed because the server does not answer, or takes no connection for now.
func IsUnreachable(err error) bool {
	failed, isLogin := errors.AsType[connectError](err)
	if !isLogin {
		return false
	}
	if _, isAnswer := errors.AsType[*pgconn.PgError](failed); isAnswer {
		return hasCode(failed, "57P") || hasCode(failed, "53300") // it starts or stops, or has too many connections
	}
	if op, ok := errors.AsType[*net.OpError](failed); ok {
		return op.Op != "remote error" // which is an alert of TLS
	}
	_, lacksName := errors.AsType[*net.DNSError](failed)
	return lacksName || errors.Is(failed, context.DeadlineExceeded) || errors.Is(failed, io.EOF) || errors.Is(failed, io.ErrUnexpectedEOF)
}

// IsShuttingDown tries to log in. A server that is starting gives the same answer.
func IsShuttingDown(ctx context.Context, a Address) bool {
	pg, err := connect(ctx, a, false)
	if err == nil {
		closeConn(pg)
	}
	return hasCode(err, "57P03")
}

// IsLocked reports whether a statement gave up waiting for a lock.
func IsLocked(err error) bool { return hasCode(err, "55P03") }

// LacksPublication reports whether a stream has ended at a change from a time when its publication did not exist.
func LacksPublication(err error) bool { return hasCode(err, "42704") }
