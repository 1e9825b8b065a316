package pgsource

import (
	"errors"
	"math"
	"net"
	"syscall"
	"testing"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/stretchr/testify/require"
)

func TestAnAddressHasDefaults(t *testing.T) {
	a, err := ParseAddress("postgresql://a%40b@[::1]/my%20shop", "")
	require.NoError(t, err)
	require.Equal(t, Address{Host: "::1", Port: 5432, Database: "my shop", User: "a@b", SSLMode: "prefer"}, a)
}

func TestAnAddressNamesNoPasswordFileOrSocket(t *testing.T) {
	for url, want := range map[string]string{
		"postgres://u:secret@h/d":                      "must not have the password",
		"postgres://u@h/d?password=secret":             "must not have the password",
		"postgres://u:secret@h:x/d":                    "must be a URL",
		"host=h password=secret":                       "must be a URL",
		"postgres://u@h/d?passfile=secret":             `cannot use the parameter "passfile"`,
		"postgres://u@/d?host=/secret":                 "a host",
		"postgres://u@h1,/d":                           "a host",
		"postgres://u@h/d?target_session_attrs=secret": "is one of",
		"postgres://h/d":                               "needs a user",
		"postgres://u%00options@h/d":                   "needs a user",
		"postgres://u@h:65536/d":                       "the port",
		"postgres://u@h/d?sslmode=secret":              "sslmode is one of",
		"postgres://u@h/d?sslmode=require;a=b":         "malformed",
	} {
		_, err := ParseAddress(url, "")
		require.ErrorContains(t, err, want, url)
		require.NotContains(t, err.Error(), "secret")
	}
	_, err := ParseAddress("postgres://u@h/d?sslmode=require", "an authority")
	require.ErrorContains(t, err, "needs sslmode=verify-full")
	_, err = ParseAddress("postgres://u@h/d", "not PEM")
	require.ErrorContains(t, err, "no certificate")
}

func TestURLsAreTakenAsProvidersAndLibrariesPrintThem(t *testing.T) {
	for text, want := range map[string]PastedURL{
		"postgresql://u:p%40ss@h/d?sslmode=require&channel_binding=require\n": {URL: "postgresql://u@h/d?channel_binding=require&sslmode=require", Password: "p@ss"},
		"postgresql://u:p@h:5433/d?schema=public&connection_limit=5":          {URL: "postgresql://u@h:5433/d", Password: "p", Unused: []string{"connection_limit", "schema"}},
		"postgresql+asyncpg://u@h/d?ssl=require":                              {URL: "postgresql://u@h/d?sslmode=require"},
		"postgis://u%40server@h/d?sslrootcert=system":                         {URL: "postgres://u%40server@h/d?sslmode=verify-full"},
		"postgres://u@h/d?sslmode=no-verify":                                  {URL: "postgres://u@h/d?sslmode=require"},
		"jdbc:postgresql://a:1,[::1]:2/d?user=u&password=p&ssl=true&targetServerType=primary": {
			URL: "postgresql://u@a:1,[::1]:2/d?sslmode=verify-full&target_session_attrs=primary", Password: "p",
		},
	} {
		pasted, err := ParsePasted(text)
		require.NoError(t, err, text)
		require.Equal(t, want, pasted)
		_, err = ParseAddress(pasted.URL, "")
		require.NoError(t, err, text)
	}
	_, err := ParsePasted("postgres://u:secret@h:6543/d?pgbouncer=true")
	require.ErrorContains(t, err, "direct or unpooled")
}

func TestAPasswordIsForAllHosts(t *testing.T) {
	a, err := ParseAddress("postgres://u@a,[::1]:2/d", "")
	require.NoError(t, err)
	require.Equal(t, "u@a:5432,[::1]:2", a.Login())
	require.Equal(t, "u@[::1]:2", a.Hosts()[1].Login())
}

func TestAPoolerIsNamed(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { _ = listener.Close() }()
	go func() {
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		defer func() { _ = conn.Close() }()
		pooler := pgproto3.NewBackend(conn, conn)
		_, _ = pooler.ReceiveStartupMessage()
		pooler.Send(&pgproto3.ErrorResponse{Severity: "FATAL", Code: "08P01", Message: "unsupported startup parameter: search_path"})
		_ = pooler.Flush()
	}()
	a, err := ParseAddress("postgres://u@"+listener.Addr().String()+"/d?sslmode=disable", "")
	require.NoError(t, err)
	_, err = Connect(t.Context(), a)
	require.ErrorContains(t, err, "is a connection pooler")
}

func TestASnapshotSeesTransactionsAcrossTheWraparound(t *testing.T) {
	s, err := parseSnapshot("4294967290:4294967301:4294967290,4294967299")
	require.NoError(t, err)
	require.Equal(t, []uint32{math.MaxUint32 - 5, 3, 5, 6}, s.Unseen([]uint32{math.MaxUint32 - 6, math.MaxUint32 - 5, math.MaxUint32, 3, 4, 5, 6}))
	for _, text := range []string{"", "1", "1:x:"} {
		_, err := parseSnapshot(text)
		require.Error(t, err)
	}
}

func TestNamesAndElementsStayText(t *testing.T) {
	require.Equal(t, `"a""; drop"."b"`, Quote(`a"; drop`, "b"))
	require.Equal(t, `{"NULL","a\"\\,"}`, arrayText([]string{"NULL", `a"\,`}))
}

const update = "U\x00\x00\x00\x07K\x00\x01t\x00\x00\x00\x011N\x00\x03t\x00\x00\x00\x00nu"

func TestAChangeTellsEmptyNullAndUnchangedValuesApart(t *testing.T) {
	var c RowChange
	require.NoError(t, c.Decode([]byte(update)))
	require.Equal(t, RowChange{Relation: 7, Old: []Value{{Text: []byte("1")}}, New: []Value{{Text: []byte{}}, {}, {IsUnchanged: true}}}, c)
	require.Error(t, c.Decode([]byte(update[:len(update)-1])))
	require.Error(t, c.Decode([]byte(update+"n")))
}

func FuzzAnAcceptedUpdateIsThatOfTheLibrary(f *testing.F) {
	f.Add([]byte(update))
	f.Add([]byte("U\x00\x00\x00\x07N\x00\x01t\xff\xff\xff\xff"))
	f.Fuzz(func(t *testing.T, message []byte) {
		var ours RowChange
		if ours.Decode(message) != nil || message[0] != 'U' || len(ours.New) == 0 {
			return
		}
		parsed, err := pglogrepl.Parse(message)
		require.NoError(t, err)
		theirs := parsed.(*pglogrepl.UpdateMessage).NewTuple.Columns
		require.Len(t, ours.New, len(theirs))
		for i, value := range ours.New {
			require.Equal(t, string(theirs[i].Data), string(value.Text))
			require.Equal(t, theirs[i].DataType == pglogrepl.TupleDataTypeText, value.Text != nil)
		}
	})
}

func FuzzAnAcceptedAddressHasNoPassword(f *testing.F) {
	f.Add("postgres://u@h:1/d?sslmode=disable")
	f.Fuzz(func(t *testing.T, url string) {
		if pasted, err := ParsePasted(url); err == nil {
			url = pasted.URL
		}
		if a, err := ParseAddress(url, ""); err == nil {
			require.Empty(t, a.Password)
			require.NotContains(t, a.Host, "/")
			require.Contains(t, sslModes, a.SSLMode)
		}
	})
}

func TestAFailedConnectionIsOneLineWithoutRepeats(t *testing.T) {
	cause := errors.New("failed to connect:\n\ta: refused\n\ta: refused\n\tb: timeout")
	err := connectError{cause: cause}
	require.EqualError(t, err, "failed to connect: a: refused b: timeout")
	require.ErrorIs(t, err, cause)
}

func TestOnlyAServerThatDoesNotAnswerIsUnreachable(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	a, err := ParseAddress("postgres://u@"+listener.Addr().String()+"/d", "")
	require.NoError(t, err)
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			_ = conn.Close() // as a proxy without a server does
		}
	}()
	_, err = Connect(t.Context(), a)
	require.True(t, IsUnreachable(err), err)
	require.NoError(t, listener.Close())

	for cause, want := range map[error]bool{
		&net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}: true,
		&pgconn.PgError{Code: "57P03"}:                      true,
		&pgconn.PgError{Code: "28P01"}:                      false,
		errors.New("x509: certificate has expired"):         false,
	} {
		require.Equal(t, want, IsUnreachable(connectError{cause: cause}), cause)
	}
}
