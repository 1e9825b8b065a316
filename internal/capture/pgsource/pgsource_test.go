package pgsource

import (
	"errors"
	"math"
	"testing"

	"github.com/jackc/pglogrepl"
	"github.com/stretchr/testify/require"
)

func TestAnAddressHasDefaults(t *testing.T) {
	a, err := ParseAddress("postgresql://a%40b@[::1]/my%20shop", "")
	require.NoError(t, err)
	require.Equal(t, Address{Host: "::1", Port: 5432, Database: "my shop", User: "a@b", SSLMode: "prefer"}, a)
}

func TestAnAddressNamesNoPasswordFileOrSocket(t *testing.T) {
	for url, want := range map[string]string{
		"postgres://u:secret@h/d":              "must not have the password",
		"postgres://u@h/d?password=secret":     "must not have the password",
		"postgres://u:secret@h:x/d":            "must be a URL",
		"host=h password=secret":               "must be a URL",
		"postgres://u@h/d?passfile=secret":     "the only parameter",
		"postgres://u@/d?host=/secret":         "one host",
		"postgres://u@h1,h2/d":                 "one host",
		"postgres://h/d":                       "needs a user",
		"postgres://u%00options@h/d":           "needs a user",
		"postgres://u@h:65536/d":               "the port",
		"postgres://u@h/d?sslmode=secret":      "sslmode is one of",
		"postgres://u@h/d?sslmode=require;a=b": "malformed",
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
