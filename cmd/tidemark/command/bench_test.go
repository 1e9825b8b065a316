package command

import (
	"encoding/json"
	"io"
	"net"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/cli/benchcmd"
)

// benched runs a measurement and reads its JSON.
func benched(t *testing.T, args ...string) benchcmd.Result {
	t.Helper()
	var r benchcmd.Result
	require.NoError(t, json.Unmarshal([]byte(done(t, "", append([]string{"bench"}, args...)...)), &r))
	return r
}

func TestBenchMeasuresProduceConsumeAndTheWayBetween(t *testing.T) {
	server := startServer(t)
	on := []string{"-o", "json", "--server", server}
	r := benched(t, append(on, "produce", "-n", "2000", "--size", "100", "--clients", "2", "--payload", "text", "-z", "lz4")...)
	require.Equal(t, int64(2000), r.Records)
	require.Equal(t, int64(200_000), r.ValueBytes)
	require.Positive(t, r.RecordsPerSecond)
	require.Positive(t, r.Latency.P50)
	require.GreaterOrEqual(t, r.Latency.Max, r.Latency.P9999)
	require.Nil(t, r.Server, "it is this process, and what the client takes cannot be told from it")

	r = benched(t, append(on, "consume", "-n", "3000", "--size", "50", "--clients", "2")...)
	require.Equal(t, int64(3000), r.Records)
	require.Nil(t, r.Latency)

	r = benched(t, append(on, "e2e", "-n", "50", "--rate", "5000")...)
	require.Equal(t, int64(50), r.Records)
	require.Positive(t, r.Latency.P50)

	require.Equal(t, "[]\n", done(t, "", "topic", "list", "-o", "json", "--server", server), "made topics are deleted")
	done(t, "x\n", "produce", "mine", "--server", server)
	require.Equal(t, int64(1), benched(t, append(on, "consume", "--topic", "mine")...).Records)
	require.Contains(t, done(t, "", "topic", "list", "--server", server), "mine", "a given topic is not")
	require.Regexp(t, `^produce  10 records in .*\nLATENCY +P50 (.*\n)+client   .*\nserver   its process cannot be seen`,
		done(t, "", "bench", "produce", "-n", "10", "--server", server))
}

func TestTheNullServerAcknowledgesAndForgets(t *testing.T) {
	out, errs, stop := background(t, "bench", "null")
	out.waitFor(t, "ready\n")
	server := listening(t, out.String(), "listens on")
	for _, acks := range []string{"all", "1"} {
		require.Equal(t, int64(500), benched(t, "produce", "-n", "500", "--acks", acks, "-o", "json", "--server", server).Records)
	}
	conn, err := net.Dial("tcp", server)
	require.NoError(t, err)
	defer conn.Close()
	_, err = conn.Write([]byte{0, 0, 0, 10, 0, 99, 0, 0, 0, 0, 0, 1, 0, 0})
	require.NoError(t, err)
	_, err = conn.Read(make([]byte, 1))
	require.ErrorIs(t, err, io.EOF, "what it does not know is cut")
	require.Equal(t, ExitOK, stop(), errs.String())
	require.Regexp(t, `\nacknowledged and dropped \d+\.\d KiB of records\n$`, out.String())
}
