package doctorcmd

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/node/config"
)

func TestTheDoctorKnowsTheMistakesOfBeginners(t *testing.T) {
	for _, test := range []struct{ listen, advertise, status, want string }{
		{"127.0.0.1:9092", "", "", ""},
		{"0.0.0.0:9092", "broker1:9092", "", ""},
		{"0.0.0.0:9092", "", StatusWarn, "0.0.0.0:9092 has no --kafka-advertise"},
		{":9092", "", StatusWarn, ":9092 has no --kafka-advertise"},
		{"0.0.0.0:9092", "localhost:9092", StatusWarn, "leads clients on other machines to themselves"},
		{"[::]:9092", "[::1]:9092", StatusWarn, "leads clients on other machines to themselves"},
		{"10.0.0.1:9092", "0.0.0.0:9092", StatusFail, "is not an address that a client can connect to"},
	} {
		found := adviseAdvertised(config.Listener{Listen: test.listen, Advertise: test.advertise})
		if test.status == "" {
			require.Empty(t, found)
			continue
		}
		require.Len(t, found, 1)
		require.Equal(t, test.status, found[0].Status)
		require.Contains(t, found[0].Detail, test.want)
	}
}

func TestTheDoctorJudgesNumbers(t *testing.T) {
	require.Equal(t, Okay("free space", "500.0 GiB of 1.0 TiB"), judgeSpace(500<<30, 1<<40))
	require.Equal(t, warn("free space", "2.0 GiB of 1.0 TiB"), judgeSpace(2<<30, 1<<40))
	require.Equal(t, warn("free space", "512.0 MiB of 1.0 GiB"), judgeSpace(512<<20, 1<<30))
	require.Equal(t, fail("free space", "1.0 MiB of 1.0 GiB: produce will be refused"), judgeSpace(1<<20, 1<<30))
	require.Equal(t, StatusWarn, examineDescriptors(0).Status)
	require.Equal(t, StatusWarn, examineDescriptors(1024).Status)
	require.Equal(t, StatusOK, examineDescriptors(1<<20).Status)
	require.Equal(t, Okay("memory", "limited to 1.0 GiB"), examineMemory(1<<30))
	require.Equal(t, StatusFail, examineClock(t.TempDir(), time.Unix(0, 0))[0].Status)
}
