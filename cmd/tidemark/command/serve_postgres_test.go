package command

import (
	"net"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheDefaultPostgresListenerStaysOnLoopbackAndIsSecuredAsFlightIs(t *testing.T) {
	for want, flags := range map[string][]string{
		"127.0.0.1:9432":                  {"--listen-host", "0.0.0.0", "--insecure-listen"},
		"SASL_PLAINTEXT://127.0.0.1:9432": {"--flight-listen", "SASL_PLAINTEXT://0.0.0.0:9123"},
		"-":                               {"--flight-listen", "off"},
	} {
		require.Regexp(t, `(?m)^postgres-listen +`+want+` `, done(t, "", append([]string{"config"}, flags...)...))
	}
}

func TestThePostgresListenerLosesItsLoginOnlyByName(t *testing.T) {
	const secured = "--kafka-listen=SASL_PLAINTEXT://127.0.0.1:9092"
	for want, flags := range map[string][]string{
		"SASL_PLAINTEXT://127.0.0.1:1":    {secured, "--postgres-listen=127.0.0.1:1"},
		"SASL_PLAINTEXT://127.0.0.1:2":    {secured, "--postgres-listen=127.0.0.1:2", "--flight-listen=off"},
		"SASL_PLAINTEXT://127.0.0.1:3":    {"--flight-listen=SASL_PLAINTEXT://127.0.0.1:9123", "--postgres-listen=127.0.0.1:3"},
		"SASL_PLAINTEXT://127.0.0.1:9432": {secured, "--flight-listen=PLAINTEXT://127.0.0.1:9123"},
		"PLAINTEXT://127.0.0.1:4":         {secured, "--postgres-listen=PLAINTEXT://127.0.0.1:4"},
	} {
		require.Regexp(t, `(?m)^postgres-listen +`+want+` `, done(t, "", append([]string{"config"}, flags...)...))
	}
}

func TestATakenOrOpenPostgresAddressThatWasAskedForStopsTheServer(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { _ = taken.Close() }()
	for address, want := range map[string]string{taken.Addr().String(): "--postgres-listen", "0.0.0.0:0": "--insecure-listen"} {
		_, errs, stop := background(t, "serve", "--data-dir", t.TempDir(), "--kafka-listen", "127.0.0.1:0", "--http-listen", "off",
			"--flight-listen", "off", "--postgres-listen", address)
		errs.waitFor(t, want)
		require.NotEqual(t, ExitOK, stop())
	}
}
