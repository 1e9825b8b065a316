package doctorcmd

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/node/config"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
)

func TestAWALVolumeIsJudgedByItsBytesAndItsInodes(t *testing.T) {
	s := config.Server{Streams: streamhost.StreamConfig{UploadInterval: time.Minute, UploadThreshold: 100 << 20}}
	for has, want := range map[volume]string{
		{bytes: 512 << 20, files: 25_000}: string(StatusOK),
		{bytes: 512 << 20, files: -1}:     string(StatusOK),
		{bytes: 512 << 20, files: 20_000}: string(StatusWarn),
		{bytes: 256 << 20, files: -1}:     string(StatusWarn),
		{bytes: 32 << 20, files: -1}:      string(StatusFail),
	} {
		require.EqualValues(t, want, judgeWALVolume(has, neededVolume(s)).Status, has)
	}
	for _, dir := range []string{t.TempDir(), filepath.Join(t.TempDir(), "new")} {
		s.WALStore = "file://" + dir
		require.Contains(t, examineWALVolume(s)[0].Detail, "a busy node needs")
	}
	s.WALStore = "s3://bucket"
	require.Empty(t, examineWALVolume(s))
}
