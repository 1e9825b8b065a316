package benchcmd

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

// machine is a Linux machine as its files show it: process 42 listens on 127.0.0.1:9092.
func machine() fstest.MapFS {
	link := func(to string) *fstest.MapFile { return &fstest.MapFile{Data: []byte(to), Mode: 0o777 | 1<<27} }
	text := func(s string) *fstest.MapFile { return &fstest.MapFile{Data: []byte(s)} }
	return fstest.MapFS{
		"proc/net/tcp": text("  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode\n" +
			"   0: 0100007F:2384 0100007F:9999 01 00000000:00000000 00:00000000 00000000  1000        0 111 1\n" +
			"   1: 0100007F:2384 00000000:0000 0A 00000000:00000000 00:00000000 00000000  1000        0 777 1\n"),
		"proc/41/fd/3":   link("socket:[111]"),
		"proc/42/fd/0":   link("/dev/null"),
		"proc/42/fd/9":   link("socket:[777]"),
		"proc/42/stat":   text("42 (tide) mark) S 1 42 42 0 -1 4194560 100 0 0 0 150 50 0 0 20 0 9 0 100 0 0\n"),
		"proc/42/status": text("Name:\ttidemark\nVmHWM:\t   90000 kB\nVmRSS:\t   80000 kB\n"),
	}
}

func TestTheProcessOfALocalServerIsFoundAndRead(t *testing.T) {
	require.Equal(t, 42, listenerAt(machine(), "127.0.0.1:9092"))
	require.Equal(t, 42, listenerAt(machine(), "localhost:9092"))
	for _, address := range []string{"127.0.0.1:9093", "10.0.0.1:9092", "broker:9092", "127.0.0.1", "127.0.0.1:0"} {
		require.Zero(t, listenerAt(machine(), address), address)
	}
	require.Zero(t, listenerAt(fstest.MapFS{}, "127.0.0.1:9092"))
	u, err := readProcess(machine(), 42)
	require.NoError(t, err)
	require.Equal(t, usage{cpu: 2, memory: 80000 << 10}, u)
	_, err = readProcess(machine(), 43)
	require.Error(t, err)
}

func TestAServerIsSeenThroughItsMetrics(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, "# HELP x\nprocess_cpu_seconds_total 1.5\nprocess_resident_memory_bytes 1.048576e+06\nother{a=\"b c\"} 3\n")
	}))
	defer server.Close()
	u, err := readMetrics(server.URL)
	require.NoError(t, err)
	require.Equal(t, usage{cpu: 1.5, memory: 1 << 20}, u)
	require.Equal(t, &serverUse{PeakMemory: 1 << 20}, watchServer(nil, server.URL).stop())
	require.Nil(t, watchServer([]string{"127.0.0.1:1"}, "").stop())
}
