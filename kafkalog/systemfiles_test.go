package kafkalog_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/vfs"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

func TestFilesOfTheOperatingSystemHarmNoLog(t *testing.T) {
	k := openKept(t, kafkalog.Config{})
	k.add("key", []byte("value"))
	require.NoError(t, k.log.Close())
	for _, name := range []string{
		".DS_Store", "Thumbs.db", ".nfs000000000000002a00000001", "._00000000000000000000.log", "._00000000000000000000.log.swap",
		"00000000000000000000.log:Zone.Identifier",
	} {
		require.NoError(t, vfs.WriteFileAtomic(k.files, "orders-0/"+name, []byte("not ours")))
	}
	env := kafkalog.NewEnv(kafkalog.EnvOptions{FS: k.files})
	defer func() { require.NoError(t, env.Close()) }()
	l, err := kafkalog.Open(env, "orders-0", kafkalog.Options{})
	require.NoError(t, err)
	require.EqualValues(t, 1, l.LogEnd())
	require.Empty(t, l.Check())
}

func TestAServersLogBehindALinkIsLockedUnderItsTargetsName(t *testing.T) {
	files := memfs.New()
	require.NoError(t, files.MkdirAll("data"))
	require.NoError(t, files.MkdirAll("other/orders-0"))
	require.NoError(t, files.Symlink("../other/orders-0", "data/orders-0"))
	server, tool := kafkalog.NewEnv(kafkalog.EnvOptions{FS: files, DataDir: "data"}), kafkalog.NewEnv(kafkalog.EnvOptions{FS: files})
	defer func() { require.NoError(t, tool.Close()) }()
	_, err := kafkalog.Open(server, "data/orders-0", kafkalog.Options{})
	require.NoError(t, err)
	for _, name := range []string{"data/orders-0", "other/orders-0"} {
		_, err = kafkalog.Open(tool, name, kafkalog.Options{})
		require.ErrorIs(t, err, kafkalog.ErrLocked)
	}
	require.NoError(t, server.Close())
	_, err = kafkalog.Open(tool, "other/orders-0", kafkalog.Options{})
	require.NoError(t, err)
}
