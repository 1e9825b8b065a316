package command

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/cli/doctorcmd"
	"github.com/tidemark-io/tidemark/internal/testing/ports"
)

// diagnosed runs the doctor and returns its findings by check, and the exit code.
func diagnosed(t *testing.T, args ...string) (map[string][]doctorcmd.Finding, output) {
	t.Helper()
	got := tidemark(t, "", append([]string{"doctor", "-o", "json"}, args...)...)
	var all []doctorcmd.Finding
	require.NoError(t, json.Unmarshal([]byte(got.Out), &all), got.Err)
	byCheck := map[string][]doctorcmd.Finding{}
	for _, f := range all {
		byCheck[f.Check] = append(byCheck[f.Check], f)
	}
	return byCheck, got
}

func TestTheDoctorFindsARunningServerWell(t *testing.T) {
	dir := t.TempDir()
	out, _, stop := serving(t, "--data-dir", dir, "--kafka-listen", "127.0.0.1:0", "--http-listen", "127.0.0.1:0")
	kafka, http := listening(t, out.String(), "kafka"), listening(t, out.String(), "http")
	found, got := diagnosed(t, "--data-dir", dir, "--kafka-listen", kafka, "--http-listen", http)
	require.Equal(t, ExitOK, got.Code, got.Out)
	require.Equal(t, []doctorcmd.Finding{doctorcmd.Okay("advertised address", "%s answers for node 1", kafka)}, found["advertised address"])
	require.Equal(t, []doctorcmd.Finding{doctorcmd.Okay("http listener", "%s answers: ready", http)}, found["http listener"])
	require.Contains(t, found["data directory"][0].Detail, dir+" is writable; syncing a small write takes ")
	for _, check := range []string{"file system", "free space", "descriptors", "memory", "clock", "kafka listener"} {
		require.Len(t, found[check], 1, check)
	}
	require.Equal(t, ExitOK, stop())
	left, err := filepath.Glob(filepath.Join(dir, ".tidemark-doctor-*"))
	require.NoError(t, err)
	require.Empty(t, left)
}

func TestTheDoctorExplainsAWrongAdvertisedAddress(t *testing.T) {
	nobody := ports.Addr(t)
	other := startServer(t)
	for name, test := range map[string]struct{ advertise, want string }{
		"nothing answers": {nobody, nobody + " is advertised, but nothing answers there from here: set --kafka-advertise"},
		"another cluster": {other, other + " is advertised, but another cluster answers there"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			out, _, stop := serving(t, "--data-dir", dir, "--kafka-listen", "127.0.0.1:0", "--http-listen", "off",
				"--kafka-advertise", test.advertise)
			found, got := diagnosed(t, "--data-dir", dir, "--kafka-listen", listening(t, out.String(), "kafka"), "--http-listen", "off")
			require.Equal(t, ExitFailed, got.Code)
			require.Equal(t, doctorcmd.StatusFail, found["advertised address"][0].Status)
			require.Contains(t, found["advertised address"][0].Detail, test.want)
			require.Contains(t, got.Err, "1 check of ")
			require.Equal(t, ExitOK, stop())
		})
	}
}

func TestTheDoctorLooksAtEveryListener(t *testing.T) {
	nobody := ports.Addr(t)
	other := startServer(t)
	dir := t.TempDir()
	out, _, stop := serving(t, "--data-dir", dir, "--http-listen", "off",
		"--kafka-listen", "127.0.0.1:0,127.0.0.1:0", "--kafka-advertise", ","+nobody)
	both := regexp.MustCompile(`kafka +(127\.0\.0\.1:\d+)`).FindAllStringSubmatch(out.String(), -1)
	first, second := both[0][1], both[1][1]
	found, got := diagnosed(t, "--data-dir", dir, "--kafka-listen", first+","+second+","+other, "--http-listen", "off")
	require.Equal(t, ExitFailed, got.Code)
	require.Len(t, found["advertised address"], 3)
	require.Equal(t, doctorcmd.Okay("advertised address", "%s answers for node 1", first), found["advertised address"][0])
	require.Contains(t, found["advertised address"][1].Detail, nobody+" is advertised, but nothing answers there from here")
	listeners := found["kafka listener"]
	require.Len(t, listeners, 4)
	require.Equal(t, []string{doctorcmd.StatusOK, doctorcmd.StatusOK, doctorcmd.StatusOK, doctorcmd.StatusFail},
		[]string{listeners[0].Status, listeners[1].Status, listeners[2].Status, listeners[3].Status})
	require.Contains(t, listeners[3].Detail, other+": node 1 of cluster ")
	require.Equal(t, ExitOK, stop())
}

func TestTheDoctorLooksBeforeThereIsAServer(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "a", "b")
	found, got := diagnosed(t, "--data-dir", dir, "--kafka-listen", "127.0.0.1:0", "--http-listen", "127.0.0.1:0")
	require.Equal(t, ExitOK, got.Code, got.Out)
	require.Contains(t, found["data directory"][0].Detail, dir+" does not exist yet; it can be created in ")
	require.Equal(t, []doctorcmd.Finding{doctorcmd.Okay("kafka listener", "no server runs at 127.0.0.1:0; the address is free")}, found["kafka listener"])
	require.NoDirExists(t, dir)

	file := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	found, got = diagnosed(t, "--data-dir", filepath.Join(file, "below"), "--kafka-listen", "127.0.0.1:0", "--http-listen", "off")
	require.Equal(t, ExitFailed, got.Code)
	require.Equal(t, doctorcmd.StatusFail, found["data directory"][0].Status)
	require.Regexp(t, `CHECK +\ndata directory +FAIL `, tidemark(t, "", "doctor", "--data-dir", filepath.Join(file, "below"),
		"--kafka-listen", "127.0.0.1:0", "--http-listen", "off").Out)
}
