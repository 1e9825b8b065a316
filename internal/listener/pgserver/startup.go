package pgserver

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/sql/sqlsession"
)

const (
	loginTimeout = 10 * time.Second
	// maxLoginBytes bounds a password or token, and maxMessageBytes any later message.
	maxLoginBytes   = 64 << 10
	maxMessageBytes = 16 << 20
)

// start negotiates TLS, logs the client in and applies its settings.
func (c *connection) start() error {
	w := &c.wire
	ctx, cancel := context.WithTimeout(c.life, loginTimeout)
	defer cancel()
	keepOpen := context.AfterFunc(ctx, w.interrupt)
	entry := c.server.pending.Add(auth.HostOf(w.socket.RemoteAddr()), c.server.o.MaxPendingConnections, cancel)
	defer entry.Remove()
	startup, err := c.negotiate()
	if err != nil {
		return err
	}
	var unknown []string
	for name := range startup.Parameters {
		if strings.HasPrefix(name, "_pq_.") {
			unknown = append(unknown, name)
			delete(startup.Parameters, name)
		}
	}
	version := min(startup.ProtocolVersion, pgproto3.ProtocolVersion32)
	if len(unknown) > 0 || version < startup.ProtocolVersion {
		slices.Sort(unknown)
		w.send(&pgproto3.NegotiateProtocolVersion{NewestMinorProtocol: version, UnrecognizedOptions: unknown})
	}
	if err := c.logIn(ctx, startup.Parameters["user"]); err != nil {
		return err
	}
	if !keepOpen() {
		return ctx.Err()
	}
	if err := c.ownMemory.Grow(c.life, connectionBytes, connectionWait, errTooManyConnections); err != nil {
		return err
	}
	w.newDecoder(maxMessageBytes)
	w.send(&pgproto3.AuthenticationOk{})
	if replication := startup.Parameters["replication"]; replication != "" && replication != "false" {
		return sqlsession.Errorf("0A000", "there is no replication; read a table's changelog over Kafka or Flight")
	}
	login := sqlsession.Login{
		Identity: c.identity, User: startup.Parameters["user"], Host: auth.HostOf(w.socket.RemoteAddr()).String(),
		Settings: settingsOf(startup.Parameters), SecretBytes: 4,
	}
	if c.identity != nil {
		login.User = c.identity.UserName()
	}
	if version == pgproto3.ProtocolVersion32 {
		login.SecretBytes = 32
	}
	if c.session, err = c.server.o.Sessions.Open(c.life, c, login); err != nil {
		return err
	}
	id, secret := c.session.Key()
	w.send(&pgproto3.BackendKeyData{ProcessID: id, SecretKey: secret})
	return c.ready()
}

// negotiate returns the startup message, and sets the identity that the connection proves by itself. It serves a request to
// cancel, which libpq sends without TLS, and then returns io.EOF.
func (c *connection) negotiate() (*pgproto3.StartupMessage, error) {
	w, gate := &c.wire, c.server.o.Gate
	isEncrypted := false
	for range 3 { // a client may ask for GSSAPI, and then for TLS
		message, err := w.receiveStartup()
		if err != nil {
			return nil, receiveError(err)
		}
		_, wantsTLS := message.(*pgproto3.SSLRequest)
		switch message := message.(type) {
		case *pgproto3.CancelRequest:
			c.server.o.Sessions.Cancel(message.ProcessID, message.SecretKey)
			return nil, io.EOF
		case *pgproto3.StartupMessage:
			if !isEncrypted {
				c.identity, err = gate.Unencrypted(w.socket.RemoteAddr())
			}
			if err != nil {
				return nil, sqlsession.Errorf("28000", "this listener needs TLS: connect with sslmode=require or verify-full")
			}
			return message, nil
		}
		answer := byte('N')
		if wantsTLS && gate.Protocol().TLS() && !isEncrypted {
			answer = 'S'
		}
		w.out = append(w.out, answer)
		if err := w.flush(); err != nil {
			return nil, err
		}
		if answer == 'S' {
			conn, identity, err := gate.Handshake(w.socket)
			if err != nil {
				return nil, err
			}
			w.use(conn)
			c.identity = identity
			isEncrypted = true
		}
	}
	return nil, sqlsession.Errorf("08P01", "expected a startup message")
}

// receiveStartup takes any minor version of the protocol, unlike the library. The message has the version that the client asked for.
func (w *wire) receiveStartup() (pgproto3.FrontendMessage, error) {
	const maxBytes, major, requestMajor = 10000, 3, 1234
	var header [4]byte
	if _, err := io.ReadFull(w.reader, header[:]); err != nil {
		return nil, err
	}
	size := binary.BigEndian.Uint32(header[:])
	if size < 8 || size > maxBytes {
		return nil, sqlsession.Errorf("08P01", "invalid length of startup packet: %d", size)
	}
	packet := append(header[:], make([]byte, size-4)...)
	if _, err := io.ReadFull(w.reader, packet[4:]); err != nil {
		return nil, err
	}
	switch version := binary.BigEndian.Uint32(packet[4:]); version >> 16 {
	case requestMajor: // to cancel, or for encryption
		return pgproto3.NewBackend(bytes.NewReader(packet), nil).ReceiveStartupMessage()
	case major:
		binary.BigEndian.PutUint32(packet[4:], pgproto3.ProtocolVersion30)
		var startup pgproto3.StartupMessage
		err := startup.Decode(packet[4:])
		startup.ProtocolVersion = version
		return &startup, err
	default:
		return nil, sqlsession.Errorf("0A000", "unsupported frontend protocol %d.%d: the server supports 3.0 to 3.2", version>>16, uint16(version))
	}
}

// logIn asks for a password, unless the listener takes none or the client's certificate names the user.
func (c *connection) logIn(ctx context.Context, user string) (err error) {
	w, gate := &c.wire, c.server.o.Gate
	if gate.Protocol().SASL() && (c.identity == auth.Nobody() || c.identity.UserName() != user) {
		w.send(&pgproto3.AuthenticationCleartextPassword{})
		if err := w.flush(); err != nil {
			return err
		}
		var message pgproto3.FrontendMessage
		if message, err = w.receive(); err != nil {
			return receiveError(err)
		}
		password, ok := message.(*pgproto3.PasswordMessage)
		if !ok {
			return sqlsession.Errorf("08P01", "expected a password")
		}
		c.identity, err = gate.AuthenticatePassword(ctx, w.socket.RemoteAddr(), user, password.Password)
	} else {
		c.identity, err = gate.Authenticate(ctx, c.identity, w.socket.RemoteAddr(), "")
	}
	if errors.Is(err, auth.ErrUnavailable) {
		return sqlsession.Errorf("57P03", "%v", err)
	}
	if err != nil {
		return sqlsession.Errorf("28P01", "password authentication failed: %v", err)
	}
	return nil
}

// settingsOf yields the settings of a startup message. Any database will do, since psql sends the user's name by default.
func settingsOf(parameters map[string]string) iter.Seq2[string, string] {
	return func(yield func(name, value string) bool) {
		const escapedSpace = "\x00"
		for option := range strings.FieldsSeq(strings.ReplaceAll(parameters["options"], `\ `, escapedSpace)) {
			option = strings.TrimPrefix(strings.TrimPrefix(option, "-c"), "--")
			name, value, _ := strings.Cut(strings.ReplaceAll(option, escapedSpace, " "), "=")
			if option != "" && !yield(strings.ReplaceAll(name, "-", "_"), value) {
				return
			}
		}
		for _, name := range slices.Sorted(maps.Keys(parameters)) {
			isSetting := !slices.Contains([]string{"user", "database", "options", "replication"}, name)
			if isSetting && !yield(name, parameters[name]) {
				return
			}
		}
	}
}
